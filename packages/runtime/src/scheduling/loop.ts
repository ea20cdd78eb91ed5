/**
 * The background loop of every long-running part.
 *
 *     wait ──▶ turn ──resolves with a delay──▶ wait
 *               └────throws, or its deadline passes──▶ report ──▶ back off ──▶ turn
 */
import { detached } from '../context.js';
import { abortable, type LinkedSignal, linkSignals, sleep } from './abort.js';
import { Alarm } from './alarm.js';
import { type Backoff, backoff, type BackoffOptions, growthOf } from './backoff.js';
import { settleWithin } from './bounded-waits.js';
import { DeadlineError, QuorateError } from '../errors/errors.js';
import type { Health, HealthSource } from '../health/health.js';
import { HealthTracker, type HealthTrackerOptions } from '../health/health-tracker.js';
import type { Runtime, Timer } from '../runtime.js';
import { endSharedSlice, TimeSlice } from './time-slice.js';

/** One turn of a loop. */
export interface Turn {
  /**
   * Aborts at the deadline, and when a stop has run out of time. Pass it to every call, so that a silent connection is
   * dropped. The loop goes on without waiting for an aborted turn, which must not change shared state any more.
   */
  readonly signal: AbortSignal;
  /** Aborts as soon as the loop is asked to stop. A turn that only waits, such as a watch, ends with it. */
  readonly stopping: AbortSignal;
  /** Counts as a success and restarts the deadline. For long turns, such as a stream, at each sign of life. */
  readonly progress: () => void;
  /** Only restarts the deadline. For a step whose success says nothing about the turn's, such as a read before a write. */
  readonly extend: () => void;
  /**
   * Waits for the user's code, which may rightly take long and so has no deadline. After `withinMs` the loop is not `working`,
   * and reports the error from `overdue` once. The wait ends with `signal`.
   */
  readonly watch: <T>(call: Promise<T>, withinMs: number, overdue: () => Error) => Promise<T>;
}

/** Options of {@link startLoop}. */
export interface LoopOptions extends Pick<HealthTrackerOptions, 'stalledAfterMs'> {
  readonly runtime: Runtime;
  /** The subject of errors, such as `fetching messages`. */
  readonly what: string;
  /**
   * Does the work. Resolves with the milliseconds until the next turn: 0 for at once, `Infinity` for the next `wake`. Turns
   * that follow each other at once still leave room for timers and I/O.
   */
  readonly turn: (turn: Turn) => Promise<number>;
  /** The deadline of a turn, in milliseconds since it began or last made progress. */
  readonly turnTimeoutMs: number;
  /** Called once for each turn that failed, unless the loop was stopping. Must not throw: an `ErrorReporter` fits. */
  readonly report: (error: unknown, what: string) => void;
  /**
   * The wait before the first turn, in milliseconds.
   * @defaultValue 0
   */
  readonly firstDelayMs?: number | undefined;
  /**
   * The pauses after failures. `wake` does not shorten them.
   * @defaultValue from 50 ms to 2 s, with jitter
   */
  readonly backoff?: BackoffOptions | undefined;
  /**
   * Whether the loop keeps the process alive while it waits.
   * @defaultValue true
   */
  readonly keepAlive?: boolean | undefined;
}

/** A running loop. */
export interface Loop extends HealthSource {
  /** Begins the next turn now, or within `delayMs`. A call during a turn counts for the wait that follows it. */
  wake(delayMs?: number): void;
  /** Ends the pause after a failure, if the loop is in one. For a caller that has just seen the server answer. */
  retryNow(): void;
  /**
   * Begins no further turn, and aborts the current one after `drainMs`; with `Infinity`, at its own deadline. Resolves by
   * then, and never rejects.
   */
  stop(drainMs: number): Promise<void>;
}

/** Starts a loop that survives every failure of its turns, and notices a turn that hangs. It inherits no async context. */
export function startLoop(options: LoopOptions): Loop {
  return detached(() => new BackgroundLoop(options));
}

class BackgroundLoop implements Loop {
  readonly #options: LoopOptions;
  readonly #alarm: Alarm;
  readonly #slice: TimeSlice;
  readonly #pauses: Backoff;
  readonly #health: HealthTracker;
  readonly #stopping = new AbortController();
  readonly #finished: Promise<void>;
  /** Turns share one controller until it aborts: most turns are short, and a new one costs microseconds. */
  #abandon = new AbortController();
  /** Ends the latest pause after a failure. */
  #retry: LinkedSignal | undefined;

  constructor(options: LoopOptions) {
    const { runtime } = options;
    this.#options = options;
    this.#alarm = new Alarm(runtime, { keepAlive: options.keepAlive });
    this.#slice = new TimeSlice(runtime, { keepAlive: options.keepAlive });
    this.#pauses = backoff(runtime, growthOf(options.backoff ?? { minMs: 50, maxMs: 2_000 }));
    this.#health = new HealthTracker(runtime, {
      stalledAfterMs: options.stalledAfterMs,
      report: (error) => {
        options.report(error, `${options.what} seems to hang`);
      },
    });
    this.#finished = this.#run();
  }

  wake(delayMs = 0): void {
    if (delayMs > 0) this.#alarm.ringWithin(delayMs);
    else this.#alarm.ring();
  }

  retryNow(): void {
    this.#retry?.abort(undefined);
  }

  health(): Health {
    return this.#health.health();
  }

  async stop(drainMs: number): Promise<void> {
    this.#stopping.abort();
    this.#slice.end();
    this.#alarm.ring();
    const { runtime, what } = this.#options;
    const isDrained =
      drainMs === Infinity || (drainMs > 0 && (await settleWithin(runtime, drainMs, this.#finished)));
    if (!isDrained) this.#abandon.abort(new QuorateError('STOPPED', `${what} was stopped`));
    await this.#finished;
  }

  async #run(): Promise<void> {
    const { what, report, firstDelayMs = 0 } = this.#options;
    // The first turn begins after the caller has the loop.
    await (firstDelayMs > 0 ? this.#alarm.wait(firstDelayMs) : Promise.resolve());
    while (!this.#isStopping()) {
      try {
        const delayMs = await this.#turn();
        this.#succeeded();
        const pause = delayMs <= 0 || this.#alarm.hasRung ? this.#slice.pauseIfDue() : undefined;
        if (pause !== undefined) await pause;
        if (delayMs > 0 && !this.#isStopping()) await this.#alarm.wait(delayMs);
      } catch (error) {
        if (this.#isStopping()) break;
        this.#health.failed(error);
        report(error, `${what} failed`);
        await this.#backOff();
      }
    }
    this.#slice.end();
    endSharedSlice(this.#options.runtime);
    this.#health.stopped();
  }

  async #backOff(): Promise<void> {
    const { runtime, keepAlive } = this.#options;
    using retry = linkSignals(this.#stopping.signal);
    this.#retry = retry;
    await sleep(runtime, this.#pauses.nextMs(), { signal: retry.signal, keepAlive }).catch(() => undefined);
  }

  async #turn(): Promise<number> {
    const { runtime, what, turn, turnTimeoutMs, keepAlive = true } = this.#options;
    if (this.#abandon.signal.aborted) this.#abandon = new AbortController();
    const abandon = this.#abandon;
    let dueAt = runtime.monotonic() + turnTimeoutMs;
    let timer: Timer | undefined;
    const check = (): void => {
      const leftMs = dueAt - runtime.monotonic();
      timer = leftMs > 0 ? runtime.setTimer(leftMs, check, { keepAlive }) : undefined;
      if (timer === undefined) abandon.abort(new DeadlineError(turnTimeoutMs, what));
    };
    const extend = (): void => {
      dueAt = runtime.monotonic() + turnTimeoutMs;
    };
    const progress = (): void => {
      if (timer === undefined) return;
      extend();
      this.#succeeded();
    };
    const watch: Turn['watch'] = (call, withinMs, overdue) => {
      const debt = this.#health.owes('call', withinMs, overdue);
      return abortable(call, abandon.signal).finally(() => {
        debt.settled();
      });
    };
    check();
    try {
      const [signal, stopping] = [abandon.signal, this.#stopping.signal];
      return await abortable(turn({ signal, stopping, progress, extend, watch }), signal);
    } finally {
      timer?.cancel();
      timer = undefined;
    }
  }

  #succeeded(): void {
    this.#pauses.reset();
    this.#health.succeeded();
  }

  #isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }
}
