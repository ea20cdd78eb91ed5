/** The handles of read-write locks and semaphores. */
import type { Lease, ReadWriteLease } from './lease.js';
import type { AcquireOptions } from './options.js';
import type { Work } from './using.js';

/** One way to take a lock on one key. */
export interface LockHandle<L extends Lease, O extends AcquireOptions = AcquireOptions> {
  /** Works like `Locks.acquire`. */
  acquire(options?: O): Promise<L>;
  /** Works like `Locks.tryAcquire`. */
  tryAcquire(options?: Omit<O, 'waitMs' | 'fair'>): Promise<L | undefined>;
  /** Works like `Locks.using`. */
  using<T>(work: Work<L, T>): Promise<T>;
  using<T>(options: O, work: Work<L, T>): Promise<T>;
}

/** A read-write lock. On a FIFO backend, later readers queue behind a waiting writer. */
export interface ReadWriteLock {
  /** Takes it for reading, together with other readers. */
  read(options?: AcquireOptions): Promise<ReadWriteLease>;
  /** Takes it for writing, alone. */
  write(options?: AcquireOptions): Promise<ReadWriteLease>;
  readonly reading: LockHandle<ReadWriteLease>;
  readonly writing: LockHandle<ReadWriteLease>;
}

/** Options for taking permits of a semaphore. */
export interface PermitOptions extends AcquireOptions {
  /**
   * The number of permits to take, at most all that the semaphore has.
   * @defaultValue 1
   */
  readonly permits?: number;
}
