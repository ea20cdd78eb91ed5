/** The marks of one consumer on a database that brings its own stores. */

/** Reads and writes marks. */
export interface InboxStore<Tx> {
  /** Throws unless `given` is a transaction under way. */
  transactionOf(given: unknown): Tx;
  /** Marks a message. If it was marked before, returns the result that was kept. */
  mark(tx: Tx, id: string): Promise<{ readonly result?: string } | undefined>;
  /** Marks messages with different ids together, and returns the ids that were not marked before. */
  markAll(tx: Tx, ids: readonly string[]): Promise<readonly string[]>;
  /** Keeps the result of a marked message for its duplicates. */
  keep(tx: Tx, id: string, result: string): Promise<void>;
  /** Raises the highest number of a series, and returns the one before; 0 for a new series. */
  advance(tx: Tx, series: string, number: number): Promise<number>;
  /** Makes sure that the transaction never commits. Never rejects. */
  doom(tx: Tx): Promise<void>;
  has(id: string): Promise<boolean>;
  /** Deletes up to `batchSize` old marks, and returns how many. */
  prune(olderThanMs: number, batchSize: number): Promise<number>;
}
