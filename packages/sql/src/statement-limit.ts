import {
  abortable,
  DeadlineError,
  type LinkedSignal,
  linkSignals,
  numberOption,
  onAbort,
  type Runtime,
} from '@quorate/runtime';
import { type Deadlines, isError } from '@quorate/runtime/internal';

/** The timers of one database, and its reaction to a server that does not answer. */
export interface Watchdog {
  readonly runtime: Runtime;
  readonly deadlines: Deadlines;
  /** Called after a connection was given up because a deadline passed. */
  readonly onSilence: () => void;
}

/** The subject of the error when a pool has no connection in time. */
export const CONNECTING =
  'waiting for a connection (the pool is used up, or the server does not answer; ' +
  'with pg, set connectionTimeoutMillis so that the pool gives such attempts up)';

/**
 * Bounds the waits of one transaction, session or single statement. Its signal aborts with the caller's, or with a
 * `DeadlineError` when one wait takes longer than `timeoutMs`.
 */
export class StatementLimit implements Disposable {
  readonly signal: AbortSignal | undefined;
  readonly #timeoutMs: number | undefined;
  readonly #watchdog: Watchdog;
  readonly #linked: LinkedSignal | undefined;
  readonly #unwatch: () => void;

  constructor(watchdog: Watchdog, signal: AbortSignal | undefined, timeoutMs: number | undefined) {
    this.#watchdog = watchdog;
    this.#timeoutMs = timeoutMs;
    this.#linked = timeoutMs === undefined ? undefined : linkSignals(signal);
    this.signal = this.#linked?.signal ?? signal;
    // The waits then share one listener. Adding and removing one for each took a twentieth of a subscriber's time.
    this.#unwatch = onAbort(this.signal, () => undefined);
  }

  /** Settles as `answer` does, or rejects when the signal aborts. */
  wait<T>(answer: Promise<T>, what?: string): Promise<T> {
    const { signal } = this;
    if (signal === undefined) return answer;
    return abortable(this.time(answer, what), signal).catch((error: unknown) => {
      // The race hides the caller from the stack of the driver's error.
      if (isError(error) && error !== signal.reason) Error.captureStackTrace(error);
      throw error;
    });
  }

  /** Aborts the signal unless `answer` settles in time. For waits that end with the signal by themselves. */
  time<T>(answer: Promise<T>, what = 'a statement'): Promise<T> {
    const timeoutMs = this.#timeoutMs;
    if (timeoutMs === undefined) return answer;
    const timer = this.#watchdog.deadlines.setTimer(timeoutMs, () => {
      this.#linked?.abort(new DeadlineError(timeoutMs, what));
    });
    const cancel = (): void => {
      timer.cancel();
    };
    answer.then(cancel, cancel);
    return answer;
  }

  /** Tells that a connection was given up with a statement in flight. */
  abandoned(): void {
    if (this.signal?.reason instanceof DeadlineError) this.#watchdog.onSilence();
  }

  [Symbol.dispose](): void {
    this.#unwatch();
    this.#linked?.[Symbol.dispose]();
  }
}

/** Checks a time limit that may be left out. */
export function limitOption(option: string, value: number | undefined): number | undefined {
  // PostgreSQL keeps its time-outs in 32 bits.
  return value === undefined ? undefined : numberOption(option, value, { min: 1, max: 2 ** 31 - 1 });
}
