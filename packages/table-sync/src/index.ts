/**
 * Keeps a copy of tables in another database: a full load that can be resumed, changes without a gap, and a comparison that
 * repairs.
 *
 * @packageDocumentation
 */
export type {
  Change,
  ChangeBatch,
  Conflict,
  SourceTable,
  SyncRun,
  SyncSource,
  SyncTarget,
  TargetCall,
  Version,
} from './sync/contract.js';
export { type Merge, mergeChanges, type Merged } from './sync/merge.js';
export {
  pgChangesSource,
  type PgChangesSourceOptions,
  pgTablesSource,
  type PgTablesSourceOptions,
} from './sync/pg-changes-source.js';
export { pushSource, type PushSource } from './sync/push-source.js';
export { reconcile, type ReconcileOptions, type Reconciliation } from './sync/reconcile.js';
export { sqlTable, type SqlTable, type SqlTableOptions, type TableOptions } from './sync/sql-table.js';
export { sqlTables, type SqlTablesOptions } from './sync/sql-tables.js';
export { startSync, type StartSyncOptions, type Sync, type SyncHealth } from './sync/start-sync.js';
export { synchronize, type SynchronizeOptions, type SyncProgress } from './sync/synchronize.js';
export { syncSchema } from './sync/schema.js';
export type { TableNames } from './sync/table-layout.js';
export { type Exchange, remoteTarget, serveTarget } from './sync/transfer.js';
export type { ValidationOptions } from './sync/validation.js';
