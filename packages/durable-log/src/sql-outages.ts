/** Tells an outage of the database, which a log waits out, from a refusal, which stops it. */
import { DeadlineError, errorCode } from '@quorate/runtime';
import { isDataError, isUndefinedTable, sqlStateOf, UnknownOutcomeError } from '@quorate/sql';
import { LogStorageError } from './errors.js';

/** A lost connection, a server that stops, starts or has no connection left, and a session that the server ended. */
const OUTAGE_STATE = /^(?:08|57P|53300|25P03|70100)/;
/** The codes of Node's sockets, Postgres.js and Prisma for a server that cannot be reached. */
const OUTAGE_CODE = /^(?:ECONN|EPIPE|ETIMEDOUT|EHOST|ENET|CONNECTION_CLOSED|CONNECT_TIMEOUT|P1001|P1017)/;
/** `pg` has no codes for these. */
const OUTAGE_TEXT =
  /^(?:Connection terminated|Client has encountered a connection error|timeout exceeded when)/;
const MAX_CAUSES = 8;

/** Whether to repeat a call. Once an outage has begun, the way back to the server can fail in many ways. */
export function isWorthRepeating(error: unknown, attempt: number): boolean {
  if (error instanceof LogStorageError || isDataError(error) || isUndefinedTable(error)) return false;
  // MySQL reports this like a lost connection.
  if (errorCode(error) === 'ER_NET_PACKET_TOO_LARGE') return false;
  return attempt > 1 || isOutage(error);
}

function isOutage(error: unknown, depth = 0): boolean {
  if (error instanceof DeadlineError || error instanceof UnknownOutcomeError) return true;
  if (typeof error !== 'object' || error === null || depth === MAX_CAUSES) return false;
  const { fatal, syscall, message, cause } = error as Record<string, unknown>;
  return (
    // `mysql2` marks each error that ends a connection.
    fatal === true ||
    syscall === 'connect' ||
    syscall === 'getaddrinfo' ||
    OUTAGE_STATE.test(sqlStateOf(error) ?? '') ||
    OUTAGE_CODE.test(errorCode(error) ?? '') ||
    OUTAGE_TEXT.test(String(message)) ||
    isOutage(cause, depth + 1)
  );
}
