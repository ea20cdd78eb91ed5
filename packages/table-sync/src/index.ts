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
} from './contract.js';
export type { SyncTableStatus } from './checksums/comparisons.js';
export type { CompareOptions } from './core/comparison-schedule.js';
export { OutboxError } from './errors.js';
export { type Merge, mergeChanges, type Merged } from './core/merge.js';
export {
  pgChangesSource,
  type PgChangesSourceOptions,
  pgTablesSource,
  type PgTablesSourceOptions,
} from './sources/pg-changes-source.js';
export { mysqlTablesSource, type MysqlTablesSourceOptions } from './sources/mysql-tables-source.js';
export { pushSource, type PushSource } from './sources/push-source.js';
export { reconcile, type ReconcileOptions, type Reconciliation } from './compare/reconcile.js';
export { sqlTable, type SqlTable, type SqlTableOptions, type TableOptions } from './targets/sql-table.js';
export { sqlTables, type SqlTablesOptions } from './targets/sql-tables.js';
export type { ValueOptions } from './targets/value-guard.js';
export { startSync, type StartSyncOptions, type Sync, type SyncHealth } from './run/start-sync.js';
export { synchronize, type SynchronizeOptions, type SyncProgress } from './run/synchronize.js';
export { syncSchema } from './schema.js';
export type { TableNames } from './tables/table-layout.js';
export { type Exchange, remoteTarget, serveTarget } from './remote/transfer.js';
export type { RowSchema, ValidationOptions } from './run/validation.js';
