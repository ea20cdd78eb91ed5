import { isError } from '@quorate/runtime/internal';
import { LockLostError } from './errors.js';
import type { Lease } from './lease.js';

/** Work that runs under a lock. It gets the signal that aborts when the lock is lost, and the lease. */
export type Work<L extends Lease, T> = (signal: AbortSignal, lease: L) => T | PromiseLike<T>;

/** Runs work under a lease and ends it; see `Locks.using` for the errors. */
export async function runUnder<L extends Lease, T>(lease: L, work: Work<L, T>): Promise<T> {
  let result: T;
  try {
    // Reads the clock: after a pause of the process, the lease may be over although its signal has not aborted yet.
    lease.assertHeld();
    result = await work(lease.signal, lease);
  } catch (error) {
    await lease[Symbol.asyncDispose]();
    throw error;
  }
  // `close()` aborts the signal at once, but keeps the lock during its drain.
  const wasCutOff = lease.signal.aborted && !lease.held;
  // After a failed release the lock ends with its lease. Disposing it reports the failure.
  const released = await lease.release().catch(() => lease[Symbol.asyncDispose]());
  const reason: unknown = lease.signal.reason;
  if (released === 'lost' || wasCutOff) throw isError(reason) ? reason : new LockLostError(lease.key, 'gone');
  return result;
}
