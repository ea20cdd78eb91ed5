// Undoes part of a user's transaction in the only way that MongoDB has: by making sure that the whole never commits.
import { serverCode } from './errors.js';
import type { Handle } from './handle.js';
import { OpenTransaction, type Transaction } from './open-transaction.js';

/**
 * Makes the server abort the transaction, by a duplicate key in `collection`. A caller that goes on then gets an error from each
 * statement and from the commit. After `abortTransaction()` its statements would take effect outside any transaction, so that
 * is only the last resort. Never rejects.
 */
export async function doom(handle: Handle, session: Transaction, collection: string): Promise<void> {
  if (!session.inTransaction()) return;
  const documents = handle.collection<{ _id: number }>(collection);
  try {
    await handle.run('rolling back', (o) => documents.insertMany([{ _id: 0 }, { _id: 0 }], o), { session });
  } catch (error) {
    if (serverCode(error) !== undefined || !session.inTransaction()) return;
  }
  await handle
    .run('rolling back', () => OpenTransaction.of(session).session.abortTransaction())
    .catch(() => undefined);
}
