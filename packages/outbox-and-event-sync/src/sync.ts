/**
 * Keeps a copy of a table in another database: a full load that can be resumed, changes without a gap, and a comparison that
 * repairs.
 *
 * @packageDocumentation
 */
export type { Change, ChangeBatch, Conflict, SyncSource, SyncTarget, Version } from './sync/contract.js';
export { type Merge, mergeChanges, type Merged } from './sync/merge.js';
export { pgChangesSource, type PgChangesSourceOptions } from './sync/pg-changes-source.js';
export { pushSource, type PushSource } from './sync/push-source.js';
export { reconcile, type ReconcileOptions, type Reconciliation } from './sync/reconcile.js';
export { sqlTable, type SqlTable, type SqlTableOptions, syncSchema } from './sync/sql-table.js';
export { synchronize, type SynchronizeOptions, type SyncProgress } from './sync/synchronize.js';
export type { TableNames } from './sync/table-rows.js';
export { type Exchange, remoteTarget, serveTarget } from './sync/transfer.js';
export type { ValidationOptions } from './sync/validation.js';
