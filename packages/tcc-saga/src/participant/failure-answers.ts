/** An error of a participant's work on its way to the caller. */
import {
  describeError,
  NonRetryableError,
  QuorateError,
  RetryAfterError,
  traceHeaders,
} from '@quorate/runtime';
import { stackTraceOf, unsuppressed } from '@quorate/runtime/internal';
import { isUnreachable, UnreachableError } from './error-kinds.js';
import { isUnanswered } from './unanswered.js';

/** An answer with any status. */
export interface Answer {
  readonly status: number;
  readonly body: object;
}

/** An answer as it has arrived. */
export interface Received {
  readonly status: number;
  readonly text: string;
  readonly retryAfterMs?: number | undefined;
}

/** The statuses of a participant, or of its proxy, that is down or overloaded. */
const UNREACHABLE_STATUSES = [429, 502, 503, 504];
/** The statuses for a wrong secret and for a missing route. A deployment causes them, and another one ends them. */
const DEPLOYMENT_STATUSES = [401, 404, 405];
const HIDDEN = 'the work failed; see the onError of the participant, or give it the option exposeErrors';

/** Whether a step would wait, without using an attempt, if its own process had met this error. */
function isOutage(error: unknown): boolean {
  return isUnreachable(error) || isUnanswered(error);
}

/** The answer to a call whose work has thrown. The caller always learns whether and when to try again. */
export function failureAnswer(thrown: unknown, isExposed: boolean): Answer {
  const error = unsuppressed(thrown);
  const told = isExposed
    ? { failure: describeError(thrown, 600), stack: stackTraceOf(error) }
    : { failure: HIDDEN };
  if (error instanceof NonRetryableError) return { status: 500, body: { ...told, retryable: false } };
  if (error instanceof RetryAfterError)
    return {
      status: 503,
      body: { ...told, retryAfterMs: error.retryAfterMs, usesAttempt: error.usesAttempt },
    };
  return { status: isOutage(error) ? 503 : 500, body: told };
}

/** Answers the errors that say when to try again, without their messages. All others are left to the web framework. */
export function answerOrThrow(thrown: unknown): Answer {
  const error = unsuppressed(thrown);
  const isChosen = error instanceof NonRetryableError || error instanceof RetryAfterError;
  if (!isChosen && !isOutage(error)) throw thrown;
  const { status, body } = failureAnswer(error, false);
  const failure = isChosen ? `its work threw ${error.name}` : 'it cannot reach a server that it needs';
  return { status, body: { ...body, failure } };
}

/** The error for an answer of `peer` whose outcome is unknown. `fields` are those of its body. */
export function errorOfAnswer(
  peer: string,
  answer: Received,
  fields: Readonly<Record<string, unknown>>,
): Error {
  // The fields of another server's answer may have the same names, and another meaning.
  const own = typeof fields['failure'] === 'string' ? fields : {};
  const { failure = answer.text.slice(0, 200), stack, retryable, retryAfterMs, usesAttempt } = own;
  const { status } = answer;
  const traceId = traceHeaders()?.['traceparent']?.split('-')[1];
  const message = [
    `${peer} answered ${String(status)}: ${String(failure).slice(0, 600)}`,
    status === 413 ? "; raise its limit for bodies, such as express.json({ limit: '16mb' })" : '',
    traceId === undefined ? '' : ` (trace ${traceId})`,
  ].join('');
  if (typeof retryAfterMs === 'number')
    return new RetryAfterError(retryAfterMs, { usesAttempt: usesAttempt !== false, cause: message });
  if (UNREACHABLE_STATUSES.includes(status) || DEPLOYMENT_STATUSES.includes(status))
    return new UnreachableError('HTTP_STATUS', message, { retryAfterMs: answer.retryAfterMs });
  const error =
    retryable === false ? new NonRetryableError(message) : new QuorateError('HTTP_STATUS', message);
  if (typeof stack === 'string') error.stack = `${error.message}\n${stack}`;
  return error;
}
