// Shared by the packages of this toolkit alone. Anything here may change in any release.
export * from './plumbing.js';
export { boundedDatabase, type DatabaseLimits } from './bounded-database.js';
export { DIALECTS, HISTORY_SQL, NOW_MS, textOf, withPlaceholders } from './core/dialects.js';
export { destroySocketSoon, PING_TIMEOUT_MS } from './silent-connections.js';
export { SPARE_CONNECTIONS } from './spare-connections.js';
export { snakeCase, withOwnNames } from './core/column-names.js';
export { parentsFirst } from './core/parents-first.js';
export { prepareSet } from './migrations/migration-set.js';
export { type TransactionControl, transactionControl } from './core/transaction-control.js';
export { driverCallOf } from './drivers/driver-call.js';
export { checkEngine, type Engine, engineNamed, engineOf } from './engines.js';
export { channelOf, lockKeyOf, ours, theirs } from './in-schema.js';
export { qualify, schemaOption } from './core/own-names.js';
export { LentMysqlClient, LentPgClient, LentPool } from './orms/lent-clients.js';
export { undoable } from './savepoints.js';
export { type WorkLimits, workLimits, workTransaction } from './work-transaction.js';
export { whereTablesAre } from './migrations/find-tables.js';
export { dialectOfSyntax, ormDialect } from './orms/orm-dialect.js';
