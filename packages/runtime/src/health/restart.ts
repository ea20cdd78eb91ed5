import { isOutage } from '../errors/outage.js';
import { errorCode, isError, unsuppressed } from '../errors/thrown-values.js';
import type { Health } from './health.js';

/** A refused login, and a server that has become a standby: in PostgreSQL, in MySQL, and as the first word of a reply of Redis. */
const CODES = /^(?:28\w{3}|25006|ER_ACCESS_DENIED_ERROR|ER_OPTION_PREVENTS_STATEMENT)$/;
const REPLIES = /^(?:WRONGPASS|NOAUTH|READONLY)\b/;
const COPIES = /^(?:LOST_LOG|NOT_CAUGHT_UP)$/;
const MAX_CAUSES = 8;

/**
 * Whether a new process may cure a stall. It does for a part that has stopped. A part that keeps trying recovers by itself when
 * its server, its disk or its peers do, so it needs a restart only for a bug, or for new secrets and connections.
 */
export function restartMayHelp({ retrying, lastError }: Health): boolean {
  if (retrying === false) return true;
  if (isOutage(lastError)) return false;
  if (retrying !== true) return true;
  let cause = unsuppressed(lastError);
  for (let depth = 0; depth < MAX_CAUSES && isError(cause); depth++) {
    if (isBug(cause) || CODES.test(errorCode(cause) ?? '') || REPLIES.test(cause.message)) return true;
    cause = unsuppressed(cause.cause);
  }
  return false;
}

/** Whether the part is a member of a log or of a group of replicas that waits for a copy. A restart would only delay the copy. */
export function isRefilling({ retrying, lastError }: Health): boolean {
  return retrying === true && [lastError, lastError?.cause].some(isAboutCopy);
}

/** A node that waits for the other founders of its group has the same code, and says that it has nothing to copy. */
function isAboutCopy(error: unknown): boolean {
  return COPIES.test(errorCode(error) ?? '') && (error as { isCopying?: boolean }).isCopying !== false;
}

/** `fetch` wraps the failures of its network in a `TypeError` with a cause. */
function isBug(error: Error): boolean {
  return error.cause === undefined && ['TypeError', 'RangeError', 'ReferenceError'].includes(error.name);
}
