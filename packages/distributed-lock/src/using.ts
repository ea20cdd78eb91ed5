import { isError } from '@quorate/runtime/internal';
import { LockLostError } from './errors.js';
import type { Lease } from './lease.js';
import type { LeaseSet } from './lease-set.js';

/** Work that runs under a lock. It gets the signal that aborts when the lock is lost, and the lease. */
export type Work<L extends Lease | LeaseSet, T> = (signal: AbortSignal, lease: L) => T | PromiseLike<T>;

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
  await releaseAfterWork(lease);
  return result;
}

/** The same under several leases. Each is released by itself, so that a failed release does not hide the loss of another lock. */
export async function runUnderAll<T>(set: LeaseSet, work: Work<LeaseSet, T>): Promise<T> {
  let result: T;
  let releases: Promise<void>[];
  try {
    set.assertHeld();
    result = await work(set.signal, set);
  } finally {
    releases = [...set.leases.values()].reverse().map(releaseAfterWork);
    await Promise.allSettled([...releases, set.release()]);
  }
  await Promise.all(releases);
  return result;
}

/** Releases the lease, and rejects unless it has protected all of the work. */
async function releaseAfterWork(lease: Lease): Promise<void> {
  let released: string;
  try {
    released = await lease.release();
  } catch {
    // The lock was held to the end of the work, and ends with its lease. Disposing it reports the failure.
    await lease[Symbol.asyncDispose]();
    return;
  }
  // `close()` has asked the work to stop, so its result may be that of half the work.
  const { signal } = lease;
  const reason: unknown = signal.reason;
  if (released === 'lost' || signal.aborted)
    throw isError(reason) ? reason : new LockLostError(lease.key, 'gone');
}
