/** Errors that a job or the handler of a relay throws to choose what happens next. */
import { booleanOption, describeError, numberOption, type QuorateErrorOptions } from '@quorate/runtime';
import { OutboxError } from './errors.js';

const YEAR_MS = 365 * 86_400_000;

/** Throw it when another attempt cannot help: a job's run fails at once, and a relay's message becomes a dead letter. Code `NON_RETRYABLE`. */
export class NonRetryableError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#NonRetryableError';

  constructor(message: string, options?: QuorateErrorOptions) {
    super('NON_RETRYABLE', message, options);
  }
}

/** Options of {@link RetryAfterError}. */
export interface RetryAfterOptions extends QuorateErrorOptions {
  /**
   * Whether this counts as a failed attempt. Pass false when nothing is wrong with the work, as after a status of 429.
   * @defaultValue true
   */
  readonly usesAttempt?: boolean;
  /**
   * Keeps a relay from reporting this to `onError` and `logger`, as when a whole backlog waits for one known reason.
   * @defaultValue false
   */
  readonly quiet?: boolean;
}

/** Throw it from a job or a relay's handler to have the next attempt after `retryAfterMs`, in place of the backoff. Code `RETRY_AFTER`. */
export class RetryAfterError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#RetryAfterError';

  /** The delay before the next attempt, in milliseconds. */
  readonly retryAfterMs: number;
  /** Whether this counts as a failed attempt. */
  readonly usesAttempt: boolean;
  /** Whether a relay leaves it out of its reports. */
  readonly quiet: boolean;

  constructor(retryAfterMs: number, options: RetryAfterOptions = {}) {
    const why = options.cause === undefined ? '' : `: ${describeError(options.cause)}`;
    super('RETRY_AFTER', `try again after ${String(retryAfterMs)} ms${why}`, options);
    this.retryAfterMs = Math.max(1, Math.ceil(numberOption('retryAfterMs', retryAfterMs, { max: YEAR_MS })));
    this.usesAttempt = booleanOption('usesAttempt', options.usesAttempt ?? true);
    this.quiet = booleanOption('quiet', options.quiet ?? false);
  }
}

/** Throw it from a job to record its tick as skipped, such as on a holiday. It is no failure. Code `TICK_SKIPPED`. */
export class SkipTickError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#SkipTickError';

  /** The reason that is recorded. */
  readonly reason: string;

  constructor(reason: string) {
    super('TICK_SKIPPED', reason);
    this.reason = reason;
  }
}
