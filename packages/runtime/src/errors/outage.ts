import { errorCode, isError, unsuppressed } from './thrown-values.js';

/**
 * Codes of sockets, of deadlines and of clients; and the SQLSTATEs for a lost connection, a lack of resources, and a server that
 * is shutting down or starting up.
 */
const CODES =
  /^(?:E(?:CONN(?:REFUSED|RESET|ABORTED)|TIMEDOUT|PIPE|NOTFOUND|AI_AGAIN|(?:HOST|NET)(?:UNREACH|DOWN))|DEADLINE_EXCEEDED|REDIS_SILENT|CONNECT(?:ION_CLOSED|_TIMEOUT)|PROTOCOL_CONNECTION_LOST|ER_(?:CON_COUNT_ERROR|SERVER_SHUTDOWN)|08\w{3}|53\d{3}|57P0[123])$/;
/** `pg` has no codes for these. */
const MESSAGES = /^(?:Connection terminated|timeout exceeded when trying to connect)/;
/** The classes of MongoDB's driver for a server that is out of reach, and the server's names for an election or a shutdown. */
const MONGODB_CLASSES =
  /^Mongo(?:ose)?(?:ServerSelection|Network|NetworkTimeout|PoolCleared|TopologyClosed)Error$/;
const MONGODB_CODES =
  /^(?:Not(?:Writable)?Primary\w*|PrimarySteppedDown|ShutdownInProgress|Interrupted(?:AtShutdown|DueToReplStateChange))$/;
/** The errors of a statement on a connection that the server has closed. */
const LOST = {
  codes: /^(?:ECONNRESET|EPIPE|CONNECTION_CLOSED|PROTOCOL_CONNECTION_LOST|57P0[15])$/,
  messages: /^(?:Connection terminated unexpectedly|Client has encountered a connection error)/,
};
const MAX_CAUSES = 8;

/** Whether an error, or one of its causes, says that one connection was closed. Another connection may well work. */
export function isConnectionLoss(error: unknown): boolean {
  let cause = unsuppressed(error);
  for (let depth = 0; depth < MAX_CAUSES && isError(cause); depth++, cause = unsuppressed(cause.cause))
    if (LOST.codes.test(errorCode(cause) ?? '') || LOST.messages.test(cause.message)) return true;
  return false;
}

/** Whether an error, or one of its causes, says that a server cannot be reached at the moment. */
export function isOutage(error: unknown): boolean {
  let cause = unsuppressed(error);
  try {
    for (let depth = 0; depth < MAX_CAUSES && isError(cause); depth++) {
      if (CODES.test(errorCode(cause) ?? '') || MESSAGES.test(cause.message)) return true;
      if (
        MONGODB_CLASSES.test(cause.name) ||
        MONGODB_CODES.test((cause as { codeName?: string }).codeName ?? '')
      )
        return true;
      cause = unsuppressed(cause.cause);
    }
  } catch {
    // A value that throws when it is read comes from no driver.
  }
  return false;
}
