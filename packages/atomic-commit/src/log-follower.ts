import { AtomicCommitError } from '@quorate/atomic-commit';
import {
  abortable,
  errorReporter,
  type ErrorReportOptions,
  functionOption,
  identifierOption,
  linkSignals,
  optionNames,
  retry,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { databaseOption, type SqlDatabase, type SqlTransaction, withSchema } from '@quorate/sql';
import type { LogMachine } from './log-machine.js';

/** One key's newest value. */
export interface RowChange {
  /** The key, without the prefix. */
  readonly key: string;
  /** Undefined if it was deleted. */
  readonly value: unknown;
}

/** Options of {@link followLog}. */
export interface FollowOptions extends ErrorReportOptions {
  /** The state machine of a node in this process. */
  readonly machine: LogMachine;
  /** The database that follows, with the table `tx_log_position`: `migrate(db, followerSchema)`. */
  readonly db: SqlDatabase;
  /** The keys that belong to this database begin with this, such as `orders/`. */
  readonly prefix: string;
  /**
   * Writes changes into the tables of the database, in a transaction that commits with the position in the log. `reset` means
   * that the database was away for so long that it gets all keys there are: delete the others.
   */
  readonly apply: (
    tx: SqlTransaction,
    changes: readonly RowChange[],
    context: { readonly reset: boolean },
  ) => Promise<void>;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** A database that follows the log. Made by {@link followLog}. */
export interface LogFollower extends AsyncDisposable {
  /**
   * Resolves once the database holds everything up to a position of the log, such as the result of `transact`.
   * @throws AtomicCommitError with the code `FOLLOWER_CLOSED` if the follower is closed before that
   */
  reached(index: number, options?: { readonly signal?: AbortSignal }): Promise<void>;
  /** Lets the transaction under way end. */
  close(): Promise<void>;
}

/**
 * Keeps a database up to date with the log. It moves from one state of the log to a later one, each in one short transaction
 * of its own, and after a crash goes on where it was. Several processes may follow for the same database.
 */
export function followLog(options: FollowOptions): LogFollower {
  optionNames('options', options, {
    machine: true,
    db: true,
    prefix: true,
    apply: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  databaseOption('db', options.db);
  identifierOption('prefix', options.prefix);
  functionOption('apply', options.apply);
  return new Follower(options);
}

const AGAIN = { attempts: Number.POSITIVE_INFINITY, minMs: 100, maxMs: 5_000 };

class Follower implements LogFollower {
  readonly #options: FollowOptions;
  readonly #runtime: Runtime;
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;
  #position = 0;
  #waiting: { readonly index: number; readonly resolve: () => void }[] = [];

  constructor(options: FollowOptions) {
    this.#options = options;
    this.#runtime = options.runtime ?? systemRuntime;
    this.#running = this.#run();
  }

  async reached(index: number, { signal }: { readonly signal?: AbortSignal } = {}): Promise<void> {
    if (this.#position >= index) return;
    const there = new Promise<void>((resolve) => this.#waiting.push({ index, resolve }));
    using wanted = linkSignals(this.#stop.signal, signal);
    await abortable(there, wanted.signal);
  }

  async close(): Promise<void> {
    this.#stop.abort(
      new AtomicCommitError('FOLLOWER_CLOSED', 'this follower is closed; wait at another one'),
    );
    await this.#running;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    const { machine, prefix } = this.#options;
    const { signal } = this.#stop;
    const report = errorReporter(this.#runtime, this.#options);
    try {
      for (;;) {
        const news = machine.changed();
        this.#position = await retry(this.#runtime, () => this.#step(), {
          ...AGAIN,
          signal,
          onRetry: (error) => {
            report(error, `following the log for ${prefix} failed`);
          },
        });
        const there = this.#waiting.filter(({ index }) => index <= this.#position);
        this.#waiting = this.#waiting.filter(({ index }) => index > this.#position);
        for (const { resolve } of there) resolve();
        await abortable(news, signal);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Moves the database to the newest state that this node knows, and returns its position. */
  async #step(): Promise<number> {
    const { machine, db, prefix, apply } = this.#options;
    const place = db.dialect === 'postgres' ? '$1' : '?';
    const insert =
      db.dialect === 'postgres'
        ? 'insert into tx_log_position values ($1, 0) on conflict do nothing'
        : 'insert ignore into tx_log_position values (?, 0)';
    return db.transaction(async (tx) => {
      await withSchema('followerSchema', () => tx.query(insert, [prefix]));
      // The lock makes followers of the same database take turns.
      const { rows } = await tx.query(
        `select log_index from tx_log_position where prefix = ${place} for update`,
        [prefix],
      );
      const position = Number(rows[0]?.['log_index']);
      const { at, reset, changes } = machine.changesSince(position, prefix);
      if (at <= position) return position;
      const changed = changes.map(([key, { value }]) => ({
        key: key.slice(prefix.length),
        value: value === undefined ? undefined : (JSON.parse(value) as unknown),
      }));
      if (reset || changed.length > 0) await apply(tx, changed, { reset });
      await tx.query(`update tx_log_position set log_index = ${String(at)} where prefix = ${place}`, [
        prefix,
      ]);
      return at;
    });
  }
}
