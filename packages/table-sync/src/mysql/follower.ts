/** Follows MySQL or MariaDB: one session after another, each of which begins behind the target's position. */
import { backoff, DeadlineError, type ErrorReporter, InvalidOptionError, sleep } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import type { ChangeBatch } from '../contract.js';
import { OutboxError } from '../errors.js';
import type { LogRun } from '../run/synchronize.js';
import { Backlog, type BacklogOptions } from './backlog.js';
import { readCatalog } from './catalog.js';
import type { SourceConnection } from './connection.js';
import { Interruption, LogLost } from './interruptions.js';
import { LogStream } from './log-stream.js';
import {
  comparePlaces,
  type FileOffset,
  type StoredPosition,
  readPosition,
  relationOf,
  sourceChanged,
} from './position.js';
import { type RoundParts, Rounds } from './rounds.js';
import { inspectServer, readEnd, type Server } from './server.js';
import { leadName, Session, type SessionOptions } from './session.js';
import { Snapshot } from './snapshot.js';
import { CopyStatus, READING_LOG } from './status.js';
import { graphOf } from './table-graph.js';

type Batch = ChangeBatch<SqlRow>;

/** The checked options of `mysqlTablesSource`. */
export interface FollowOptions extends SessionOptions {
  readonly tables: readonly string[];
  readonly report: ErrorReporter;
}

/** A session that holds the lock, with the target's records at that moment. */
interface Lead {
  readonly control: SourceConnection;
  readonly server: Server;
  readonly stored: StoredPosition | undefined;
  readonly relation: ReturnType<typeof relationOf> | undefined;
  /** The names of the tables that the target has, as JSON. */
  readonly known: string | undefined;
}

/** A log that is being read. */
interface Reading
  extends Pick<RoundParts, 'graph' | 'backlog' | 'log'>, Pick<BacklogOptions, 'cataloguedAt'> {}

const BATCH_BYTES = 8 * 2 ** 20;
/** A migration in several steps interrupts a few sessions in a row. */
const REPORTED_INTERRUPTIONS = 5;
/** A target that has a batch for this many times `timeoutMs` no longer keeps a snapshot open. */
const STALL_FACTOR = 20;

/** The status of each `startSync`, by a part that all its runs share. */
const statuses = new WeakMap<object, CopyStatus>();

/** One run of `mysqlTablesSource`. */
export class Follower {
  readonly #run: LogRun;
  readonly #status: CopyStatus;
  /** The target's position when the present session began. */
  #stored: string | undefined;
  /** A position that the log has turned out not to continue. */
  #lost: { readonly position: string | undefined; readonly reason: string } | undefined;
  /** Whether the server is a MariaDB with another host name, and its log has yet to show that it is the same one. */
  #isIdentityUnconfirmed = false;
  /** The tables that the target has found wrong, with the reasons, until a round has stored them. */
  #differing: LogRun['differing'];

  constructor(
    private readonly options: FollowOptions,
    run: LogRun | undefined,
  ) {
    if (run?.states !== true)
      throw new InvalidOptionError(
        'to',
        'another target',
        'sqlTables in the same process, for a mysqlTablesSource',
      );
    const { runtime, tables, report } = options;
    this.#run = run;
    this.#differing = run.differing;
    const earlier = run.waiting && statuses.get(run.waiting);
    earlier?.triesAgain();
    this.#status =
      earlier ?? new CopyStatus(runtime, tables, (error) => report(error, 'the copy does not advance'));
    if (run.waiting !== undefined) statuses.set(run.waiting, this.#status);
    run.watch(this.#status);
  }

  /** Yields batches until an error or `signal` ends the run. */
  async *batches(signal: AbortSignal | undefined): AsyncGenerator<Batch, never> {
    const { runtime, timeoutMs } = this.options;
    const pauses = backoff(runtime, { minMs: 20, maxMs: 2_000 });
    for (;;) {
      let [last, isStored] = [undefined as Batch | undefined, false];
      let cause: unknown;
      {
        using session = new Session(this.options, signal);
        try {
          for await (const batch of this.#follow(session)) {
            const limitMs = STALL_FACTOR * timeoutMs;
            const stall = runtime.setTimer(limitMs, () =>
              session.ending.abort(new DeadlineError(limitMs, 'storing a batch')),
            );
            try {
              yield (last = batch);
            } finally {
              stall.cancel();
            }
            if (batch.more === true || batch.provisional === true) continue;
            isStored = true;
            this.#differing = undefined;
            pauses.reset();
            this.#status.problems.regains('round');
          }
        } catch (error) {
          cause = session.explain(error);
        }
      }
      this.#prepareRetry(cause, isStored, pauses.attempts);
      if (last?.more === true)
        yield { changes: [], position: last.position, reload: { step: 'cancel', tables: [] } };
      await sleep(runtime, pauses.nextMs(), { signal });
    }
  }

  /** Prepares the next session, or throws the error that has ended this one. */
  #prepareRetry(cause: unknown, isStored: boolean, failures: number): void {
    if (!(cause instanceof Interruption || cause instanceof LogLost)) throw cause;
    this.#status.waitingFor = cause instanceof LogLost ? 'a new load' : 'a migration to end';
    this.#status.loading.clear();
    if (cause instanceof LogLost) {
      if (this.#isIdentityUnconfirmed)
        throw sourceChanged('a MariaDB with another host name, port or data folder, and with another log');
      // A session that has stored rounds finds the loss again at their position.
      if (!isStored) this.#lost = { position: this.#stored, reason: cause.message };
    }
    if (failures < REPORTED_INTERRUPTIONS) return;
    const cure =
      cause instanceof LogLost
        ? 'Run `flush binary logs` in the source'
        : 'The copy resumes when the migrations on its tables have finished. If one is truncated often, follow it in a copy of its own';
    const error = new OutboxError(
      'COPY_WAITING',
      `reading the source is interrupted again and again: ${cause.message}. ${cure}`,
    );
    this.#status.problems.lacks('round', error);
  }

  async *#follow(session: Session): AsyncGenerator<Batch, never> {
    const lead = await this.#takeLead(session);
    const reading = await this.#openLog(session, lead);
    const rounds = await this.#prepareRounds(session, lead, reading);
    return yield* rounds.run();
  }

  /** Waits for the lock, and then reads the target's position. Until then, another process may still move that position. */
  async #takeLead(session: Session): Promise<Lead> {
    const { tables } = this.options;
    const [run, status] = [this.#run, this.#status];
    const control = await session.connect();
    const server = await inspectServer(control);
    refuse(server.obstacles);
    await session.lead(control, leadName(server.identity.database, run.name ?? tables), () => {
      status.standsBy();
    });
    this.#stored = await run.position();
    const stored = this.#stored === undefined ? undefined : readPosition(this.#stored);
    const relation = stored && relationOf(stored, server.identity);
    return { control, server, stored, relation, known: await run.history() };
  }

  /**
   * Reads the catalog, and begins to read the log. The end of the log is read first, so every migration that the catalog may lack
   * comes after that place, and interrupts the session. The guard starts after the last query on `control`, which it takes over.
   */
  async #openLog(session: Session, { control, server, stored, relation }: Lead): Promise<Reading> {
    const { tables, runtime } = this.options;
    const [run, status] = [this.#run, this.#status];
    const cataloguedAt = await readEnd(control, server);
    const catalog = await readCatalog(control, server, tables);
    refuse(catalog.obstacles);
    const graph = graphOf(catalog, run.isWrapped === false);
    const [[seconds] = []] = await control.query('select unix_timestamp(now(3))');
    const clockMs = runtime.now() - 1_000 * Number(seconds);
    session.guard(control);

    this.#isIdentityUnconfirmed = relation === 'moved' && stored?.progress !== undefined;
    const from = this.#startOf(stored, relation === 'successor', cataloguedAt);
    const isDurable = server.isDurable && stored?.isDurable !== false;
    const backlog = new Backlog({ graph, cataloguedAt, isDurable, from });
    const { isMariadb } = server;
    const log = await LogStream.open(
      await session.connect(),
      session,
      { isMariadb, start: backlog.start },
      (entry, at, time) => {
        const { lastChange } = backlog;
        backlog.add(entry, at);
        // The first entry is the file of the stored position.
        this.#isIdentityUnconfirmed = false;
        // The log has whole seconds.
        if (backlog.lastChange > lastChange)
          status.changed(Math.min(runtime.now(), clockMs + 1_000 * (time + 1)));
      },
    );
    return { graph, backlog, log, cataloguedAt };
  }

  /** Opens the snapshots, and reads the log up to the catalog, so that the first round knows of all earlier migrations. */
  async #prepareRounds(
    session: Session,
    { server, stored, known }: Lead,
    { graph, backlog, log, cataloguedAt }: Reading,
  ): Promise<Rounds> {
    const { report } = this.options;
    const [run, status] = [this.#run, this.#status];
    const size = { rows: run.batchSize ?? 5_000, bytes: BATCH_BYTES };
    const open = async (): Promise<Snapshot> =>
      new Snapshot(await session.connect(), session, size, !server.isMariadb);
    const snapshot = await open();
    const previousSnapshots = graph.followed.some(({ toParents }) => toParents.length > 0)
      ? [await open(), await open()]
      : [];
    status.waitingFor = READING_LOG;
    await log.reach(cataloguedAt);

    const names = JSON.parse(known ?? '[]') as readonly string[];
    for (const table of graph.followed) {
      const reason = names.includes(table.name)
        ? this.#differing?.get(table.name)
        : `${table.name} was added to the tables to follow`;
      if (reason !== undefined) backlog.pending.markWhole(table, { sequence: 0, reason });
    }
    const history = JSON.stringify(graph.followed.map(({ name }) => name).sort());
    const parts = { session, server, graph, backlog, log, snapshot, previousSnapshots, size, status, report };
    return new Rounds({
      ...parts,
      isEmpty: stored === undefined,
      history: history === known ? undefined : history,
    });
  }

  /** The stored places, or the reason why all tables have to be read. */
  #startOf(
    stored: StoredPosition | undefined,
    isSuccessor: boolean,
    end: FileOffset,
  ): BacklogOptions['from'] {
    if (stored?.progress === undefined) return { reason: 'the first load was interrupted' };
    if (isSuccessor) return { reason: 'another server has taken the place of the source' };
    if (this.#lost !== undefined && this.#lost.position === this.#stored)
      return { reason: this.#lost.reason };
    if (comparePlaces(end, stored.progress.seen) < 0)
      throw new LogLost("the source's log was reset or restored: it ends before the copy's position");
    return stored.progress;
  }
}

/** Throws the first obstacle, and names the others in its message. */
function refuse(obstacles: Server['obstacles']): void {
  const [first, ...others] = obstacles;
  if (first === undefined) return;
  if (others.length === 0) throw first;
  const reasons = obstacles.map(({ code, message }) => message.replace(`${code}: `, ''));
  throw new OutboxError(first.code, reasons.join('. Also, '));
}
