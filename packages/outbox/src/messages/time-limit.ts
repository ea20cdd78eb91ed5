/** Lets an inbox stop the time limit of a handler while it waits for a connection. The handler's signal connects the two. */

/** Registered, because the relay and the inbox may come from different bundles. */
const TIME_LIMIT = Symbol.for('@quorate/outbox#timeLimit');

/** The clock of a time limit. */
export interface StoppableClock {
  /** Stops the clock until the result is called. The result is idempotent. */
  stopClock(): () => void;
}

interface LimitedSignal {
  [TIME_LIMIT]?: StoppableClock;
}

/** Notes on a signal the clock that aborts it. */
export function attachClock(signal: AbortSignal, clock: StoppableClock): void {
  (signal as LimitedSignal)[TIME_LIMIT] = clock;
}

/** Stops the clock of a handler's signal until the result is called. Any other signal is left alone. */
export function stopClockOf(signal: AbortSignal | undefined): (() => void) | undefined {
  return signal && (signal as LimitedSignal)[TIME_LIMIT]?.stopClock();
}
