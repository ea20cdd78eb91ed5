import { unsuppressed } from '@quorate/runtime/internal';
import { sqliteState } from './sqlite-errors.js';

/**
 * Classifies errors of drivers. Every function knows all dialects and looks through wrappers: query builders have the
 * driver's error as `cause`, and Prisma 7 hides the server's code at `meta.driverAdapterError.cause.originalCode`.
 *
 * Sources: PostgreSQL manual, appendix A (error codes); MySQL and MariaDB server error references.
 */

const SQL_STATE = /^[0-9A-Z]{5}$/;
/** PL/pgSQL's own errors are P0000 to P0004. */
const PRISMA_CODE = /^P[1-9]\d{3}$/;
/** Errors that wrap each other in a circle are nobody's plan, but the search must end. */
const MAX_CAUSES = 16;

/** The error and its causes, the outermost first. */
function* chain(error: unknown): Generator<object> {
  let current = unsuppressed(error);
  for (let depth = 0; depth < MAX_CAUSES && typeof current === 'object' && current !== null; depth++) {
    yield current;
    current = unsuppressed(read(read(current, 'meta'), 'driverAdapterError') ?? read(current, 'cause'));
  }
}

/** A property of whatever was thrown, where it can be read. */
function read(value: unknown, property: string): unknown {
  try {
    return (value as Record<string, unknown> | null | undefined)?.[property];
  } catch {
    return undefined;
  }
}

function ownSqlState(error: object): string | undefined {
  const sqlState = read(error, 'sqlState');
  if (typeof sqlState === 'string' && SQL_STATE.test(sqlState)) return sqlState;
  for (const property of ['originalCode', 'code']) {
    const code = read(error, property);
    // `code` also holds names of Node such as EPIPE, which are letters only, and those of Prisma such as P2002.
    if (typeof code === 'string' && SQL_STATE.test(code) && /\d/.test(code) && !PRISMA_CODE.test(code))
      return code;
  }
  return sqliteState(read(error, 'code'), read(error, 'errcode'), read(error, 'message'));
}

/** The SQLSTATE that the server gave with an error, however deep it is wrapped; for SQLite the one that fits its code. */
export function sqlStateOf(error: unknown): string | undefined {
  for (const one of chain(error)) {
    const state = ownSqlState(one);
    if (state !== undefined) return state;
  }
  return undefined;
}

/** The number of an error of MySQL or MariaDB. Negative numbers and those of Node's sockets are not. */
export function mysqlErrorNumber(error: unknown): number | undefined {
  for (const one of chain(error)) {
    const errno = read(one, 'errno');
    if (typeof errno === 'number' && errno >= 1000) return errno;
    const original = read(one, 'originalCode');
    if (typeof original === 'string' && /^\d{4}$/.test(original)) return Number(original);
  }
  return undefined;
}

/** Another transaction stood in the way and this one may succeed when it is run again (SQLSTATE 40001). */
export function isSerializationFailure(error: unknown): boolean {
  // MariaDB with innodb_snapshot_isolation: "Record has changed since last read" comes as HY000.
  return sqlStateOf(error) === '40001' ? !isDeadlock(error) : mysqlErrorNumber(error) === 1020;
}

/** Two transactions waited for each other and the server ended this one (40P01; MySQL 1213). */
export function isDeadlock(error: unknown): boolean {
  return sqlStateOf(error) === '40P01' || mysqlErrorNumber(error) === 1213;
}

/** A row with this key exists already (23505; MySQL 1062 and 1586). */
export function isUniqueViolation(error: unknown): boolean {
  const number = mysqlErrorNumber(error);
  return sqlStateOf(error) === '23505' || number === 1062 || number === 1586 || hasPrismaCode(error, 'P2002');
}

/** A row refers to one that does not exist, or is referred to (23503, and 23001 for `restrict` from PostgreSQL 18 on; MySQL 1451 and 1452). */
export function isForeignKeyViolation(error: unknown): boolean {
  const number = mysqlErrorNumber(error);
  return /^23(?:503|001)$/.test(sqlStateOf(error) ?? '') || number === 1451 || number === 1452;
}

/** A lock was not to be had in time or at once (55P03; MySQL 1205 and 3572; SQLITE_BUSY). */
export function isLockTimeout(error: unknown): boolean {
  const number = mysqlErrorNumber(error);
  return sqlStateOf(error) === '55P03' || number === 1205 || number === 3572;
}

/** A table that does not exist (42P01; MySQL 1146): the migrations have not run. */
export function isUndefinedTable(error: unknown): boolean {
  return sqlStateOf(error) === '42P01' || mysqlErrorNumber(error) === 1146;
}

/** A column that does not exist (42703; MySQL 1054). */
export function isUndefinedColumn(error: unknown): boolean {
  return sqlStateOf(error) === '42703' || mysqlErrorNumber(error) === 1054;
}

/** A savepoint that MySQL or MariaDB does not know (1305), because its transaction has ended or never began. */
export function isMissingSavepoint(error: unknown): boolean {
  return mysqlErrorNumber(error) === 1305;
}

/** The whole transaction may be run again: a serialization failure or a deadlock. */
export function isRetryable(error: unknown): boolean {
  return isSerializationFailure(error) || isDeadlock(error) || hasPrismaCode(error, 'P2034');
}

/**
 * The server refused a value or a row: out of range, malformed, or against a constraint (SQLSTATE classes 22 and 23). The
 * same statement with the same values fails again.
 */
export function isDataError(error: unknown): boolean {
  return /^2[23]/.test(sqlStateOf(error) ?? '');
}

/** The server takes no writes, as a former primary after a fail-over (25006; MySQL 1290 and 1836). */
export function isReadOnlyServer(error: unknown): boolean {
  const number = mysqlErrorNumber(error);
  return sqlStateOf(error) === '25006' || number === 1290 || number === 1836;
}

/** Prisma has codes of its own, and sometimes nothing else. */
function hasPrismaCode(error: unknown, code: string): boolean {
  for (const one of chain(error)) if (read(one, 'code') === code) return true;
  return false;
}

/**
 * Whether the server said, to a COMMIT, that it did not commit. A fatal error says no such thing: PostgreSQL
 * may end a session after its transaction became durable and before it answered (57P01 while it waits for a
 * standby), and so may MySQL.
 */
export function isDefiniteCommitFailure(error: unknown): boolean {
  const state = sqlStateOf(error);
  // The session was ended because it was idle in its transaction, so the COMMIT came too late.
  if (state === '25P03') return true;
  for (const one of chain(error)) {
    const severity = read(one, 'severity');
    if (severity === 'FATAL' || severity === 'PANIC' || read(one, 'fatal') === true) return false;
  }
  if (state === undefined) return false;
  // 3101: group replication refused the transaction at certification.
  if (state === 'HY000') return mysqlErrorNumber(error) === 3101;
  return !state.startsWith('08') && !state.startsWith('57') && state !== '70100' && state !== '40003';
}
