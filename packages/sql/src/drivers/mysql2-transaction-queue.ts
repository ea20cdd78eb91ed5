/**
 * The statements of one transaction on MySQL or MariaDB. InnoDB rolls a deadlock's victim back, and then commits each further
 * statement alone. The driver would send those that are already in its queue, so they wait here, where they can be refused.
 */
import { type RunStatement, TransactionAbortedError } from '@quorate/sql';
import { StatementQueue } from './statement-queue.js';

/** Sends one statement at a time, and nothing but `rollback` once the server has ended the transaction. */
export class TransactionQueue {
  readonly #queue: StatementQueue;
  /** The error with which the server has ended the transaction. */
  #end: unknown;

  constructor(send: RunStatement, endsTransaction: (error: unknown) => Promise<boolean>) {
    this.#queue = new StatementQueue(async (text, values) => {
      if (this.isUndone && text !== 'rollback') throw new TransactionAbortedError(this.#end);
      try {
        return await send(text, values);
      } catch (error) {
        if (await endsTransaction(error)) this.#end = error;
        throw error;
      }
    });
  }

  get isUndone(): boolean {
    return this.#end !== undefined;
  }

  readonly run: RunStatement = (text, values) => this.#queue.run(text, values);
}
