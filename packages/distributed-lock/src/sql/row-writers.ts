/**
 * The statements of `updateWithVersion` that can wait for the lock of a row, each of which holds a connection meanwhile.
 *
 * An asynchronous `change` may need the pool while it has its row locked. Its transaction therefore takes one of the pool's
 * places for the user's code. So does every other write of that row until it ends, which leaves a connection free. These writes
 * take turns, so that a hot row occupies one place and not all of them. Everything else goes straight to the pool.
 */
import { abortable, deferred, type Runtime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import type { SqlConnection, SqlDatabase, SqlTransaction, TransactionOptions } from '@quorate/sql';
import { aroundDirectCall, isInsideWork } from '@quorate/sql/internal';

/** The next writer goes on after this long. It then waits in the database, which knows when the lock is really free. */
const TURN_MS = 1_000;

/** One call's row, and the means of its waits. */
export interface Writer {
  readonly from: string;
  readonly name: string;
  readonly runtime: Runtime;
  readonly limits: Pick<TransactionOptions, 'idleTimeoutMs' | 'signal'>;
}

interface Row {
  /** The writers of all kinds that are in flight. The row is forgotten without any. */
  writers: number;
  /** Those that lock the row around an asynchronous `change`. */
  lockers: number;
  /** Those that went straight to the pool. */
  readonly direct: Set<Promise<unknown>>;
  lastTurn?: { readonly begun: Promise<unknown>; readonly ended: Promise<void> };
}

/** The writers of the rows of one database. */
export class RowWriters {
  readonly #db: SqlDatabase;
  readonly #rows = new Map<string, Row>();
  /** For each table, whether any `change` has returned a promise. */
  readonly #isAsync = new Map<string, boolean>();

  constructor(db: SqlDatabase) {
    this.#db = db;
  }

  /** Notes whether a `change` of the table has returned a promise. One that returns its result cannot wait for the pool. */
  noteChange(from: string, isAsync: boolean): void {
    if (this.#isAsync.get(from) !== true) this.#isAsync.set(from, isAsync);
  }

  /** Runs a transaction that locks the row and calls `change`. */
  lock<T>(writer: Writer, work: (tx: SqlTransaction) => Promise<T>): Promise<T> {
    return this.#enter(writer, async (row) => {
      if (row.lockers === 0 && this.#isAsync.get(writer.from) === false)
        return this.#direct(row, this.#db.transaction(work, writer.limits));
      row.lockers++;
      try {
        return await this.#inTurn(writer, row, writer.limits, work);
      } finally {
        row.lockers--;
      }
    });
  }

  /** Runs one statement that writes the row. */
  write<T>(writer: Writer, statement: (connection: SqlConnection) => Promise<T>): Promise<T> {
    return this.#enter(writer, (row) =>
      row.lockers === 0
        ? this.#direct(row, statement(this.#db))
        : this.#inTurn(writer, row, { ...writer.limits, retry: 0 }, statement),
    );
  }

  async #enter<T>({ name }: Writer, run: (row: Row) => Promise<T>): Promise<T> {
    const row = this.#rows.getOrInsertComputed(name, () => ({ writers: 0, lockers: 0, direct: new Set() }));
    row.writers++;
    try {
      return await run(row);
    } finally {
      if (--row.writers === 0) this.#rows.delete(name);
    }
  }

  #direct<T>(row: Row, running: Promise<T>): Promise<T> {
    row.direct.add(running);
    return running.finally(() => row.direct.delete(running));
  }

  async #inTurn<T>(
    { runtime, limits: { signal } }: Writer,
    row: Row,
    options: TransactionOptions,
    work: (tx: SqlTransaction) => Promise<T>,
  ): Promise<T> {
    const ended = deferred();
    try {
      // Inside a locked `change` or a handler's transaction, the writer whose turn it is may be waiting for the caller.
      if (!isInsideWork()) {
        const before = row.lastTurn;
        const begun = Promise.resolve(before?.begun.then(() => settleWithin(runtime, TURN_MS, before.ended)));
        row.lastTurn = { begun, ended: ended.promise };
        await abortable(begun, signal);
      }
      // If this one overtook them, they would wait for its lock on connections that nobody has counted.
      if (row.direct.size > 0)
        await abortable(settleWithin(runtime, TURN_MS, Promise.allSettled(row.direct)), signal);
      return await this.#db.transaction(work, aroundDirectCall(options));
    } finally {
      ended.resolve();
    }
  }
}
