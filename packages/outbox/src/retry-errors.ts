/** Errors that a job or the handler of a relay throws to choose what happens next. */
import { OutboxError } from './errors.js';

export { NonRetryableError, RetryAfterError, type RetryAfterOptions } from '@quorate/runtime';

/** Throw it from a job to record its tick as skipped, such as on a holiday. It is not a failure. Code `TICK_SKIPPED`. */
export class SkipTickError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#SkipTickError';

  /** The reason that is recorded. */
  readonly reason: string;

  constructor(reason: string) {
    super('TICK_SKIPPED', reason);
    this.reason = reason;
  }
}
