import type { LockBackend } from '@quorate/distributed-lock';
import { optionNames } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { leaseRows, type LeaseRowsOptions } from './lease-rows.js';

export { dropFenceGuard, fenceGuard } from './fence-guard.js';
export { raiseFences } from './fence-history.js';
export { pruneLeases } from './lease-pruning.js';
export { leaseRowsCapabilities, type LeaseRowsOptions } from './lease-rows.js';
export { lockSchema } from './lock-sql.js';

/**
 * Locks as rows of the table `quorate_lock`, which `migrate(db, lockSchema)` makes. They hold among all processes that open the
 * same SQLite file, and outlive restarts. A lock is kept by renewing it, by the clock of the machine, which must not jump by
 * more than the length of a lease. Waiting claims poll.
 *
 * Every call waits for the transactions that write to the file. So take and release a lock outside of transactions, and keep
 * those shorter than a third of the lease.
 */
export function leaseRowBackend(db: SqlDatabase<'sqlite'>, options: LeaseRowsOptions = {}): LockBackend {
  optionNames('leaseRowBackend', options, { timeoutMs: true, runtime: true });
  return leaseRows(db, 'sqlite', options);
}
