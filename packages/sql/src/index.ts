export { connectionOption, databaseOption, transactionOption } from './connection-options.js';
export type {
  Dialect,
  IsolationLevel,
  ServerDialect,
  SessionOptions,
  SqlConnection,
  SqlDatabase,
  SqlResult,
  SqlRow,
  SqlTransaction,
  StatementOptions,
  TransactionOptions,
} from './contract.js';
export { arraysAsText } from './core/array-literal.js';
export {
  isDataError,
  isDeadlock,
  isDefiniteCommitFailure,
  isForeignKeyViolation,
  isLockTimeout,
  isReadOnlyServer,
  isRetryable,
  isSerializationFailure,
  isUndefinedTable,
  isUniqueViolation,
  mysqlErrorNumber,
  sqlStateOf,
} from './core/classify.js';
export { InvalidIdentifierError, quoteIdentifier } from './core/identifier.js';
export { toSafeInteger, UnsafeIntegerError } from './core/integer.js';
export { type EarlierMigration, type Migration, MigrationError } from './core/migrations.js';
export { splitStatements } from './core/statements.js';
export {
  type AdoptedClient,
  adoptTransaction,
  createDatabase,
  type DatabaseOptions,
  type RunStatement,
  type StatementResult,
  type SqlDriver,
} from './database.js';
export {
  MissingRowCountError,
  SqlError,
  TransactionAbortedError,
  TransactionMisuseError,
  UnknownOutcomeError,
} from './errors.js';
export {
  migrate,
  type MigrateOptions,
  type MigrateResult,
  type MigrationSet,
  printMigrations,
} from './migrate.js';
export { MissingSchemaError, withSchema } from './missing-schema.js';
export { checkOwnSession, SharedSessionError } from './own-session.js';
export { pruneInBatches, type PruneOptions } from './prune.js';
export {
  beginStatements,
  borrowConnection,
  type Session,
  type SessionSource,
  tracedToCaller,
} from './session.js';
export { sqlConnection } from './deprecated.js';
