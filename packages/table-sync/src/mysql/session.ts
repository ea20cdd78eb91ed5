/**
 * The connections of one attempt to follow the source. The failure of one ends all.
 *
 * A snapshot keeps each table that it has read locked against migrations, and the application's statements queue behind a waiting
 * migration. Our rights do not show such waits. So a guard tries to open the locked tables on another connection. If it has to
 * wait too, the session ends, which releases the locks.
 */
import { hash } from 'node:crypto';
import { type LinkedSignal, linkSignals, type Runtime, sleep } from '@quorate/runtime';
import { mysqlErrorNumber } from '@quorate/sql';
import { type ConnectionLimits, SourceConnection } from './connection.js';
import { Interruption } from './interruptions.js';
import { unsuitableSource, whereConnected } from './server.js';

/** The way to the source. */
export interface SessionOptions {
  readonly connect: () => unknown;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
}

/** A lock that was not granted in time, a deadlock, and a table that is newer than the snapshot, is gone, or lacks a column. */
const MIGRATION_ERRORS = [1205, 1213, 1412, 1146, 1054];
const GUARD_MS = 1_000;

/** The name under which processes that follow the same database for the same copy take turns. */
export const leadName = (database: string, run: string | readonly string[]): string =>
  JSON.stringify([database, run]);

/** One session. */
export class Session implements ConnectionLimits, Disposable {
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  readonly ending: LinkedSignal;
  /** The paths of the tables that snapshots have locked, each with the time of that. */
  readonly locked = new Map<string, number>();
  readonly #connect: () => unknown;
  readonly #connections: SourceConnection[] = [];
  #where: string | undefined;

  constructor({ connect, runtime, timeoutMs }: SessionOptions, signal: AbortSignal | undefined) {
    this.runtime = runtime;
    this.timeoutMs = timeoutMs;
    this.ending = linkSignals(signal);
    this.#connect = connect;
  }

  /** Opens one more connection to the same server. */
  async connect(): Promise<SourceConnection> {
    const connection = await SourceConnection.open(this.#connect, this);
    const where = await whereConnected(connection);
    if (where !== (this.#where ??= where))
      throw unsuitableSource(
        "the source's connection URL leads to different servers: connect to one server directly",
      );
    this.#connections.push(connection);
    return connection;
  }

  /** Resolves once no other process follows this database under the same name. The lock ends with the connection. */
  async lead(connection: SourceConnection, name: string, onWait: () => void): Promise<void> {
    const lock = `quorate-sync ${hash('sha256', name).slice(0, 40)}`;
    for (let seconds = 0; ; seconds = Math.max(1, Math.floor(this.timeoutMs / 3_000))) {
      const [[isGranted] = []] = await connection.query(`select get_lock('${lock}', ${seconds})`);
      if (isGranted === '1') return;
      onWait();
    }
  }

  /** Gives way to migrations, and keeps idle connections open, until the session ends. Nothing else may use `connection`. */
  guard(connection: SourceConnection): void {
    const { runtime, timeoutMs, ending, locked } = this;
    const watch = async (): Promise<never> => {
      for (;;) {
        await sleep(runtime, Math.min(GUARD_MS, timeoutMs / 3), { signal: ending.signal });
        const now = runtime.monotonic();
        const tried = [...locked].flatMap(([path, since]) =>
          now - since < GUARD_MS / 2 ? [] : `(select 1 from ${path} limit 0)`,
        );
        if (tried.length > 0) await connection.query(tried.join(' union all '));
        for (const one of this.#connections)
          if (one.idleSince !== undefined && now - one.idleSince > timeoutMs / 2) await one.query('do 0');
      }
    };
    watch().catch((error: unknown) => ending.abort(error));
  }

  /** The first cause of the session's end. */
  explain(error: unknown): unknown {
    const { signal } = this.ending;
    const cause: unknown = signal.aborted ? signal.reason : error;
    if (!MIGRATION_ERRORS.includes(mysqlErrorNumber(cause) ?? 0)) return cause;
    return new Interruption('a migration or `lock tables` needed a table that was being read', { cause });
  }

  [Symbol.dispose](): void {
    this.ending.abort();
    this.ending[Symbol.dispose]();
  }
}
