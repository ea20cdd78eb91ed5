import type { Runtime, Timer } from '@quorate/runtime';

/** Receives the ticks of a {@link Ticker}. */
export interface TickerHost {
  tick(): void;
  /** A tick was late by a whole tick or more: the process or the machine was suspended or overloaded. */
  stalled(): void;
}

/** How late timers are in a healthy process. */
const TIMER_SLACK_MS = 10;

/**
 * Ticks in step with the monotonic clock. A late tick does not delay the next ones, so the number of ticks measures
 * elapsed time to within one tick. If more than that was missed, it is not made up for.
 */
export class Ticker {
  readonly #runtime: Runtime;
  readonly #tickMs: number;
  readonly #host: TickerHost;
  #dueMs: number;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(runtime: Runtime, tickMs: number, host: TickerHost) {
    this.#runtime = runtime;
    this.#tickMs = tickMs;
    this.#host = host;
    this.#dueMs = runtime.monotonic() + tickMs;
    this.#schedule(tickMs);
  }

  /** Whether a tick is overdue: timers cannot run, because the event loop does not turn. */
  get isOverdue(): boolean {
    return this.#runtime.monotonic() - this.#dueMs > TIMER_SLACK_MS;
  }

  /** Ticks now if a tick is due. Call it before a question that depends on the number of ticks. */
  catchUp(): void {
    const lateMs = this.#runtime.monotonic() - this.#dueMs;
    if (lateMs < 0) return;
    if (lateMs >= this.#tickMs) {
      this.#host.stalled();
      this.#dueMs += lateMs;
    }
    this.#dueMs += this.#tickMs;
    this.#host.tick();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #schedule(delayMs: number): void {
    const run = (): void => {
      this.catchUp();
      if (!this.#stopped) this.#schedule(Math.max(0, this.#dueMs - this.#runtime.monotonic()));
    };
    // Like a listening server, a node keeps the process alive.
    this.#timer = this.#runtime.setTimer(delayMs, run, { keepAlive: true });
  }
}
