import {
  DeadlineError,
  errorReporter,
  type ErrorReporter,
  type ErrorReportOptions,
  type Health,
  identifierOption,
  numberOption,
  retry,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  coalesce,
  drainOption,
  HealthTracker,
  type Loop,
  reportUnknownOptions,
  settleWithin,
  worstHealth,
} from '@quorate/runtime/internal';
import { isDataError, type MigrationSet, type SqlConnection, type SqlDatabase } from '@quorate/sql';
import { boundedDatabase } from '@quorate/sql/internal';
import {
  CorruptLogError,
  LogStorageError,
  SnapshotGoneError,
  SnapshotOutdatedError,
  StorageLockedError,
  StorageStateError,
} from './errors.js';
import { receiveChunks } from './chunks.js';
import type {
  Entry,
  Index,
  LoadedLog,
  LogStorage,
  PersistBatch,
  SnapshotMeta,
  StagedSnapshot,
  StoredSnapshot,
} from './contract.js';
import { checkBatch, checkCompact, checkMeta, checkRead } from './core/checks.js';
import type { LogShape } from './core/log-shape.js';
import { Lifecycle } from './lifecycle.js';
import { sql } from './sql.gen.js';
import { lockLog } from './sql-lock.js';
import { LogTables, type StoredRow } from './sql-tables.js';

/** Options of {@link createSqlLog}. */
export interface SqlLogOptions extends ErrorReportOptions {
  /** PostgreSQL, MariaDB or MySQL, over a pool: the log keeps one connection for its lock while it is open. */
  readonly database: SqlDatabase;
  /** Tells the logs of one database apart: a string of 1 to 255 bytes. */
  readonly name: string;
  /**
   * The deadline of each statement, in milliseconds. The server frees the log of a machine that vanished after as long.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** The tables of all logs of a database: `migrate(db, sqlLogSchema)`. */
export const sqlLogSchema: MigrationSet = {
  name: 'quorate_log',
  migrations: [
    { id: 1, name: 'quorate_log', sql: { postgres: sql['log-1.postgres'], mysql: sql['log-1.mysql'] } },
  ],
};

const CHUNK_BYTES = 256 * 1024;
const FIRST_PAGE_ROWS = 16;
const MAX_PAGE_ROWS = 1024;
const MAX_GROUP = 256;
/** Keeps the identifiers of snapshots of different epochs apart. */
const SNAPSHOTS_PER_EPOCH = 2 ** 20;

/**
 * A log in the tables of a database. Every write is a transaction, and writes that wait at the same time share one;
 * `sync: false` makes no difference. Acknowledged writes are as durable as a COMMIT of that database.
 *
 * Only one process has it open. A session lock of the database ensures that and, where that session is lost, an epoch
 * that every transaction checks. A writer that was overtaken is refused with `STORAGE_LOCKED`. Behind a pooler in
 * transaction mode, such as PgBouncer, there is no such lock, and `load` fails with the cause `SESSION_SHARED`.
 *
 * A write that gets no answer is reported, and repeated on another connection until it succeeds or the log is closed. If the
 * database no longer has what it had committed, as after a fail-over to a replica that lagged, the write is refused.
 */
export function createSqlLog(options: SqlLogOptions): LogStorage {
  reportUnknownOptions('createSqlLog', options, [
    'database',
    'name',
    'timeoutMs',
    'runtime',
    'onError',
    'logger',
  ]);
  return new SqlLog(options);
}

/** One change of the tables. A group of them can run again after it has committed, with the same result. */
interface Work {
  readonly run: (tx: SqlConnection, isRepeated: boolean) => Promise<void>;
  /** The last index of the log afterwards. */
  readonly last: Index;
}
interface OpenLog {
  readonly epoch: number;
  /** The shape of the log after every call so far, finished or not. */
  readonly shape: LogShape;
  readonly lock: Loop;
}

class SqlLog implements LogStorage {
  readonly #database: SqlDatabase;
  readonly #tables: LogTables;
  readonly #place: string;
  readonly #lifecycle: Lifecycle;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  /** Aborts all statements when a close has run out of time. */
  readonly #abandon = new AbortController();
  #open: OpenLog | undefined;
  /** The last index that the database has committed. */
  #committed = 0;
  /** The snapshot in force once everything that was called so far is done. */
  #snapshot: StoredRow | undefined;
  readonly #staged = new Set<StoredRow>();
  #stagings = 0;
  readonly #readers = new Map<number, number>();
  readonly #retired = new Set<number>();
  /** Runs work in order. All that arrives during one transaction shares the next one. */
  readonly #join = coalesce((group: readonly Work[]) => this.#commit(group), { maxItems: MAX_GROUP });
  /** The last work that is not done yet. */
  #running: Promise<void> | undefined;

  constructor(options: SqlLogOptions) {
    const { database, runtime = systemRuntime } = options;
    const name = identifierOption('name', options.name);
    const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 10_000, { min: 1, max: 3_600_000 });
    const { signal } = this.#abandon;
    this.#database = boundedDatabase(database, {
      runtime,
      statementTimeoutMs: timeoutMs,
      idleTimeoutMs: timeoutMs,
      signal,
    });
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
    this.#report = errorReporter(runtime, options);
    this.#health = new HealthTracker(runtime);
    this.#health.stopped();
    this.#tables = new LogTables(database.dialect, name);
    this.#place = `the log ${name}`;
    this.#lifecycle = new Lifecycle(this.#place);
  }

  load(): Promise<LoadedLog> {
    return this.#lifecycle.load(async () => {
      const lock = await lockLog({
        database: this.#database,
        name: this.#tables.name,
        runtime: this.#runtime,
        timeoutMs: this.#timeoutMs,
        report: this.#report,
      });
      try {
        const tables = this.#tables;
        const { epoch, shape, state, snapshot } = await this.#database.transaction(async (tx) => {
          const taken = await tables.takeOver(tx);
          const loaded = await tables.load(tx);
          await tables.removeSnapshots(tx, loaded.snapshot?.id ?? 0, true);
          return { epoch: taken, ...loaded };
        });
        this.#open = { epoch, shape, lock };
        this.#committed = shape.last;
        this.#health.succeeded();
        this.#snapshot = snapshot;
        return { state, first: shape.first, last: shape.last, ...(snapshot && { snapshot: snapshot.meta }) };
      } catch (error) {
        await lock.stop(this.#timeoutMs);
        throw error;
      }
    });
  }

  async write(batch: PersistBatch): Promise<void> {
    const { shape } = this.#opened();
    checkBatch(batch);
    const { last } = shape;
    const position = shape.plan(batch, this.#snapshot?.meta.index ?? 0);
    shape.append(position, batch.entries);
    await this.#enqueue(async (tx, isRepeated) => {
      if (position.index < last || isRepeated) await this.#tables.truncate(tx, position.index);
      await this.#tables.append(tx, batch.entries);
      if (batch.state !== undefined) await this.#tables.setState(tx, batch.state);
    });
  }

  async read(from: Index, to: Index, maxBytes: number): Promise<Entry[]> {
    const { shape } = this.#opened();
    checkRead(from, to, maxBytes);
    const range = shape.range(from, to);
    await this.#running;
    const entries: Entry[] = [];
    let budget = maxBytes;
    let rows = FIRST_PAGE_ROWS;
    for (let next = range.from; next < range.to;) {
      const page = await this.#tables.read(this.#database, next, range.to, rows);
      for (const entry of page) {
        if (entries.length > 0 && entry.data.length > budget) return entries;
        entries.push(entry);
        budget -= entry.data.length;
      }
      if (page.length < rows || budget <= 0) break;
      next += page.length;
      rows = Math.min(rows * 2, MAX_PAGE_ROWS);
    }
    // Compacted while this read was under way.
    if (entries.length === 0) shape.range(from, to);
    return entries;
  }

  async stageSnapshot(
    meta: SnapshotMeta,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<StagedSnapshot> {
    reportUnknownOptions('LogStorage.stageSnapshot', options, ['signal']);
    const { signal } = options;
    const { epoch } = this.#opened();
    checkMeta(meta);
    signal?.throwIfAborted();
    const id = epoch * SNAPSHOTS_PER_EPOCH + ++this.#stagings;
    const own = { ...meta, membership: new Uint8Array(meta.membership) };
    let sizeBytes = 0;
    let number = 0;
    try {
      for await (const chunk of receiveChunks(chunks, signal)) {
        for (let at = 0; at < chunk.length; at += CHUNK_BYTES) {
          const piece = chunk.subarray(at, at + CHUNK_BYTES);
          await this.#tables.addChunk(this.#database, id, number++, piece);
          sizeBytes += piece.length;
        }
      }
      await this.#tables.addSnapshot(this.#database, { id, meta: own, sizeBytes });
    } catch (error) {
      await this.#tables.removeSnapshots(this.#database, id).catch(() => undefined);
      throw error;
    }
    const row: StoredRow = { id, meta: own, sizeBytes };
    this.#staged.add(row);
    return {
      meta: own,
      sizeBytes,
      chunks: () => this.#chunks(row),
      install: () => this.#install(row),
      discard: () => this.#discard(row),
    };
  }

  async #install(row: StoredRow): Promise<void> {
    const { shape } = this.#opened();
    const { meta } = row;
    if (!this.#staged.has(row)) throw new SnapshotGoneError();
    const before = this.#snapshot;
    if (before !== undefined && meta.index <= before.meta.index) {
      await this.#discard(row);
      throw new SnapshotOutdatedError(meta, before.meta);
    }
    this.#staged.delete(row);
    this.#snapshot = row;
    const position = { index: meta.index, term: meta.term };
    const holds = shape.holds(position);
    if (!holds) shape.reset(position);
    await this.#enqueue(async (tx) => {
      await this.#tables.setSnapshot(tx, row.id);
      if (holds) return;
      await this.#tables.truncate(tx, 0);
      await this.#tables.setAnchor(tx, position);
    });
    if (before !== undefined) await this.#retire(before);
  }

  async #discard(row: StoredRow): Promise<void> {
    if (this.#staged.delete(row)) await this.#tables.removeSnapshots(this.#database, row.id);
  }

  /** Removes a snapshot that was replaced, now or when nobody reads it any more. */
  async #retire({ id }: StoredRow): Promise<void> {
    this.#retired.add(id);
    if (!this.#readers.has(id)) await this.#tables.removeSnapshots(this.#database, id);
  }

  async *#chunks({ id, sizeBytes }: StoredRow): AsyncGenerator<Uint8Array, void, undefined> {
    if (this.#retired.has(id)) throw new SnapshotGoneError();
    this.#readers.set(id, (this.#readers.get(id) ?? 0) + 1);
    try {
      let read = 0;
      for (let number = 0; read < sizeBytes; number++) {
        const chunk = await this.#tables.chunk(this.#database, id, number);
        if (chunk === undefined) throw new SnapshotGoneError();
        read += chunk.length;
        yield chunk;
      }
    } finally {
      const left = (this.#readers.get(id) ?? 1) - 1;
      if (left > 0) this.#readers.set(id, left);
      else this.#readers.delete(id);
      if (left === 0 && this.#retired.has(id)) await this.#tables.removeSnapshots(this.#database, id);
    }
  }

  async openSnapshot(): Promise<StoredSnapshot | undefined> {
    this.#opened();
    await this.#running;
    const row = this.#snapshot;
    return row && { meta: row.meta, sizeBytes: row.sizeBytes, chunks: () => this.#chunks(row) };
  }

  async compact(to: Index): Promise<void> {
    const { shape } = this.#opened();
    checkCompact(to, this.#snapshot?.meta.index ?? 0);
    if (to < shape.first) return;
    shape.dropTo(to);
    const { anchor } = shape;
    await this.#enqueue((tx) => this.#tables.setAnchor(tx, anchor));
  }

  async #enqueue(run: Work['run']): Promise<void> {
    const running = this.#join({ run, last: this.#opened().shape.last });
    this.#running = running;
    await running;
    if (this.#running === running) this.#running = undefined;
  }

  async #commit(group: readonly Work[]): Promise<[]> {
    // Work that was queued behind a failed write would leave a gap.
    this.#lifecycle.throwIfFailed();
    const last = group.at(-1)?.last ?? this.#committed;
    let isRepeated = false;
    const write = async (tx: SqlConnection): Promise<void> => {
      const found = await this.#tables.head(tx);
      if (found.epoch !== this.#open?.epoch) throw new StorageLockedError(this.#place);
      if (found.last !== this.#committed && !(isRepeated && found.last === last)) {
        const problem = `${this.#place} had entries up to ${String(this.#committed)}: the database was restored or has failed over`;
        throw new CorruptLogError('table quorate_log_entry', found.last, problem, { unit: 'index' });
      }
      for (const { run } of group) await run(tx, isRepeated);
    };
    try {
      await retry(this.#runtime, () => this.#database.transaction(write), {
        attempts: Infinity,
        maxMs: 2_000,
        signal: this.#abandon.signal,
        // After a silence the way back to the server can fail in many ways.
        retryable: (error) =>
          !(error instanceof LogStorageError) && (isRepeated ? !isDataError(error) : isSilence(error)),
        onRetry: (error) => {
          isRepeated = true;
          this.#health.failed(error);
          this.#report(error, `a write to ${this.#place} failed, and will be repeated`);
        },
      });
      this.#committed = last;
      this.#health.succeeded();
      return [];
    } catch (error) {
      this.#health.stopped(error);
      throw this.#lifecycle.fail(error);
    }
  }

  health(): Health {
    return worstHealth(this.#health.health(), this.#open?.lock.health());
  }

  close(options: { readonly drainMs?: number } = {}): Promise<void> {
    reportUnknownOptions('LogStorage.close', options, ['drainMs']);
    const { drainMs } = options;
    const limitMs = drainOption(drainMs) + CLOSE_GRACE_MS;
    return this.#lifecycle.close(async () => {
      const lock = this.#open?.lock;
      const leave = async (): Promise<void> => {
        await this.#running?.catch(() => undefined);
        for (const row of this.#staged) await this.#discard(row).catch(() => undefined);
        await lock?.stop(Infinity);
      };
      await settleWithin(this.#runtime, limitMs, leave());
      this.#abandon.abort(new DeadlineError(limitMs, `closing ${this.#place}`));
      await lock?.stop(0);
      this.#open = undefined;
      this.#health.stopped();
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #opened(): OpenLog {
    this.#lifecycle.check();
    if (this.#open === undefined) throw new StorageStateError('STORAGE_NOT_LOADED');
    return this.#open;
  }
}

/** Whether a statement, or the COMMIT, got no answer. */
function isSilence(error: unknown): boolean {
  return error instanceof DeadlineError || (error as Error | undefined)?.cause instanceof DeadlineError;
}
