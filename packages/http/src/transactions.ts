/** Where the transaction of a request comes from: a database of ours, or the user's ORM. */
import { deadline, functionOption, InvalidOptionError, type Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import {
  databaseOption,
  DIALECTS,
  transactionOption,
  type WorkLimits,
  workTransaction,
} from '@quorate/sql/internal';

/**
 * Runs `work` in a new transaction: commits when it resolves, and rolls back when it throws. `work` takes the transaction twice:
 * wrapped by an adapter of `@quorate/sql`, and as your handlers want it.
 *
 * @example `(work) => kysely.transaction().execute((trx) => work(kyselyTransaction(trx), trx))`
 */
export type TransactionRunner<Tx> = <R>(
  work: (wrapped: SqlTransaction<Dialect>, tx: Tx) => Promise<R>,
) => PromiseLike<R>;

/** Give one of `db` and `transaction`. */
export interface TransactionSource<Tx> {
  /** The database. Handlers get a `SqlTransaction` of it, and run again after a deadlock or a serialization failure. */
  readonly db?: SqlDatabase<Dialect>;
  /** Opens a transaction of your ORM, with the ORM's own time limits and retries. */
  readonly transaction?: TransactionRunner<Tx>;
  /**
   * The time for a whole transaction of `db`. Then it is rolled back, and the call rejects with a `DeadlineError`. The server
   * ends the transaction of a process that is silent for as long.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number;
}

/** The runner that the options describe. */
export function runnerOf<Tx>(
  { db, transaction }: TransactionSource<Tx>,
  limits: WorkLimits,
  runtime: Runtime,
): TransactionRunner<Tx> {
  if (transaction !== undefined) {
    if (db !== undefined) throw new InvalidOptionError('transaction', transaction, 'left out if db is given');
    functionOption('transaction', transaction);
    // No deadline of ours: some ORMs would run the late statements of a handler outside of the transaction.
    return (work) =>
      transaction((wrapped, tx) => work(transactionOption('transaction', wrapped, ...DIALECTS), tx));
  }
  const database = databaseOption('db', db, ...DIALECTS);
  return async (work) => {
    using limit = deadline(runtime, limits.statementTimeoutMs, { what: 'the transaction of a request' });
    const options = { ...limits, runtime, signal: limit.signal };
    return await workTransaction(database, options, (tx) => work(tx, tx as Tx));
  };
}
