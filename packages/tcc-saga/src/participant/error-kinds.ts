/** The errors that decide how a call is repeated. Each is found anywhere in the chain of causes, because users wrap errors. */
import { describeError, errorCode, QuorateError, type QuorateErrorOptions } from '@quorate/runtime';
import { CallConflictError } from '../errors.js';

/** A participant is down or overloaded. */
export class UnreachableError extends QuorateError {
  static override readonly brand: string = '@quorate/tcc-saga#UnreachableError';

  /** The pause that it asked for, in milliseconds. */
  readonly retryAfterMs: number | undefined;

  constructor(
    code: string,
    message: string,
    options: QuorateErrorOptions & { readonly retryAfterMs?: number | undefined },
  ) {
    super(code, message, options);
    this.retryAfterMs = options.retryAfterMs;
  }
}

/** A deadline is not among these codes: the work itself may be too slow. */
const UNREACHABLE_CODES = new Set(
  [
    // Sockets and name look-ups
    'ECONNREFUSED ECONNRESET EPIPE ENOTFOUND EAI_AGAIN ESERVFAIL EHOSTUNREACH EHOSTDOWN ENETUNREACH ENETDOWN ETIMEDOUT',
    // `fetch` of Node and of Bun
    'UND_ERR_SOCKET UND_ERR_CONNECT_TIMEOUT ConnectionRefused ConnectionClosed FailedToOpenSocket',
    // A transport
    'PEER_DOWN UNKNOWN_PEER OVERLOADED BROKER_UNUSABLE',
    // PostgreSQL, MySQL and Prisma, when the server restarts or has no connection left
    '08000 08001 08003 08006 53300 57P01 57P02 57P03 CONNECTION_CLOSED CONNECT_TIMEOUT',
    'PROTOCOL_CONNECTION_LOST ER_CON_COUNT_ERROR ER_SERVER_SHUTDOWN P1001 P1017',
  ].flatMap((line) => line.split(' ')),
);
/** The drivers have no codes for these. A pool is closed while its service shuts down. */
const UNREACHABLE_TEXTS =
  /^(?:Connection terminated|Client has encountered a connection error|Cannot use a pool after calling end|Pool is closed|Mongo(?:Network|ServerSelection)Error)/;
const MAX_CAUSES = 32;

/** Whether another process could not be reached. */
export function isUnreachable(error: unknown): boolean {
  return causesOf(error).some(
    (cause) =>
      cause instanceof UnreachableError ||
      UNREACHABLE_CODES.has(errorCode(cause) ?? '') ||
      UNREACHABLE_TEXTS.test(describeError(cause)),
  );
}

/** The pause that a participant asked for with `Retry-After`. */
export function askedPauseMs(error: unknown): number | undefined {
  return causesOf(error).find((cause) => cause instanceof UnreachableError)?.retryAfterMs;
}

/** The conflict that led to an error. */
export function conflictIn(error: unknown): CallConflictError | undefined {
  return causesOf(error).find((cause) => cause instanceof CallConflictError);
}

/** Whether the stored error of a step or a try is a conflict. */
export function isConflictText(error: string | undefined): boolean {
  return error?.startsWith('CALL_CONFLICT:') === true;
}

/** An error, its causes, and the members of each `AggregateError` among them. */
export function causesOf(error: unknown): unknown[] {
  const found = [error];
  try {
    for (const one of found) {
      const { cause, errors } = (one ?? {}) as { cause?: unknown; errors?: unknown };
      const next = [
        ...(cause === undefined ? [] : [cause]),
        ...(Array.isArray(errors) ? (errors as unknown[]) : []),
      ];
      found.push(...next.slice(0, MAX_CAUSES - found.length));
    }
  } catch {
    // A getter or a proxy has thrown. The causes so far are all there is.
  }
  return found;
}
