export { createSqlLog, sqlLogSchema, type SqlLogOptions } from './sql-log.js';
export * from './deprecated-sql.js';
