// Locks on MongoDB, as users call them.
import type { LockBackend } from '@quorate/distributed-lock';
import type { Session } from '@quorate/outbox';
import type { PruneOptions } from '@quorate/sql';
import type { MongoDatabase } from '../database.js';
import { handleOf } from '../handle.js';
import { lockBackend, type MongoLocksOptions, pruneLockDocuments, raiseFloor } from './backend.js';
import { dropGuard, guardFence } from './fence-guard.js';

/**
 * The backend for `createLocks`: mutexes, read-write locks and semaphores, granted in the order of arrival. A grant is on a
 * majority before it is returned, so locks and their fences survive an election. Leases run on the primary's clock.
 */
export function mongoLocks(db: MongoDatabase<Session>, options?: MongoLocksOptions): LockBackend {
  return lockBackend(handleOf(db), options);
}

/**
 * Stops the writes of former holders: call it in the transaction that writes. Of two transactions with the same key that
 * overlap, one meets a write conflict and runs again. It costs one statement.
 * @throws StaleFenceError if a transaction with a higher fence for the key has committed; let the error roll this one back
 */
export async function mongoFenceGuard(
  db: MongoDatabase<Session>,
  session: Session,
  key: string,
  fence: number,
): Promise<void> {
  await guardFence(handleOf(db), session, key, fence);
}

/**
 * Removes the guard of a key, and resolves with whether it had one. Call it in the transaction that deletes the guarded
 * resource for good: from then on, every fence of the key is accepted.
 */
export async function dropMongoFenceGuard(
  db: MongoDatabase<Session>,
  session: Session,
  key: string,
): Promise<boolean> {
  return dropGuard(handleOf(db), session, key);
}

/**
 * Removes the documents of keys that have been free for `olderThanMs`, which must be at least a minute, and resolves with their
 * number. Later fences of those keys are still higher than earlier ones.
 */
export async function pruneLocks(db: MongoDatabase<Session>, options: PruneOptions): Promise<number> {
  return pruneLockDocuments(handleOf(db), options);
}

/**
 * Lifts all later fences to the server's time in microseconds, which is above every earlier fence. Run it once after you have
 * restored the database, before services take locks. A running service does the same when it meets a fence below one that it has seen.
 */
export async function raiseLockFences(db: MongoDatabase<Session>): Promise<void> {
  await raiseFloor(handleOf(db));
}
