// The bank's own data, as each kind of database writes it. The audit knows these tables by their SQL names.
import type { barrier, QuorateOptions } from 'quorate';
import type { SqlTransaction } from 'quorate/sql';

/** The bank is written with the types of SQL. On MongoDB, a session takes the place of a transaction. */
export type Transaction = SqlTransaction<'postgres' | 'mysql' | 'sqlite'>;

export interface Books {
  readonly db: QuorateOptions['db'];
  insert(tx: Transaction, table: string, row: Readonly<Record<string, string | number>>): Promise<void>;
  /** For an ORM: loads a draft and fills it in before the transaction. Returns the function that saves it. */
  loadOrder?(row: Readonly<Record<string, string | number>>): Promise<(tx: Transaction) => Promise<unknown>>;
  /** Notes an event with its number within its key. */
  noteSent(tx: Transaction, id: string, topic: string, account: number): Promise<void>;
  addToBalance(tx: Transaction, account: number, amount: number): Promise<void>;
  barrier(tx: Transaction, call: Parameters<typeof barrier>[1], work: () => Promise<void>): Promise<unknown>;
  close(): Promise<void>;
}
