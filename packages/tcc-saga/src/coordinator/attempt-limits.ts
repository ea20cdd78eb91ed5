/**
 * The time limits of attempts. A coordinator runs more sagas at once than a pool has connections, so a healthy step may spend
 * its whole limit in the pool's queue. That time does not count.
 *
 * A step may reach the pool through any client, so its own wait cannot be seen. Instead, while some attempt is slow, the
 * coordinator joins the queue itself. The limits stand still for as long as it has to wait there.
 */
import { type Runtime, sleep, type Timer } from '@quorate/runtime';

/** Attempts that end within this time cost no look at the pool. It is also the pause between two looks at a free pool. */
const SLOW_ATTEMPT_MS = 1_000;
/** A shorter wait for a connection is an ordinary one. */
const LONG_WAIT_MS = 250;
/** An attempt ends after this many times its limit, even if the queue never moves. */
const MAX_STRETCH = 10;

/** Waits for a connection of the pool, and gives it back. */
export type JoinQueue = (signal: AbortSignal) => Promise<unknown>;

/** Sets the timers that end attempts. */
export class AttemptLimits {
  readonly #runtime: Runtime;
  readonly #joinQueue: JoinQueue | undefined;
  #slowAttempts = 0;
  #watching: AbortController | undefined;
  /** The sum of the long waits that are over. */
  #waitedMs = 0;
  #waitingSinceMs: number | undefined;

  /** Without `joinQueue` there is no pool, and limits are plain timers. */
  constructor(runtime: Runtime, joinQueue: JoinQueue | undefined) {
    this.#runtime = runtime;
    this.#joinQueue = joinQueue;
  }

  /** Calls `onExpired` after `timeoutMs`, not counting the time in which the pool had a long queue. */
  setTimer(timeoutMs: number, onExpired: () => void): Timer {
    const runtime = this.#runtime;
    const joinQueue = this.#joinQueue;
    if (joinQueue === undefined || timeoutMs <= SLOW_ATTEMPT_MS)
      return runtime.setTimer(timeoutMs, onExpired);
    const startedMs = runtime.monotonic();
    let queuedBeforeMs: number | undefined;
    const check = (): void => {
      queuedBeforeMs ??= this.#enter(joinQueue);
      const allowedMs = Math.min(timeoutMs + this.#queuedMs() - queuedBeforeMs, MAX_STRETCH * timeoutMs);
      const leftMs = startedMs + allowedMs - runtime.monotonic();
      if (leftMs < 1) onExpired();
      // A limit that stands still just before its end is not checked every millisecond.
      else timer = runtime.setTimer(allowedMs > timeoutMs ? Math.max(leftMs, LONG_WAIT_MS) : leftMs, check);
    };
    let timer = runtime.setTimer(SLOW_ATTEMPT_MS, check);
    return {
      cancel: () => {
        timer.cancel();
        if (queuedBeforeMs !== undefined) this.#leave();
        queuedBeforeMs = undefined;
      },
    };
  }

  /** Counts a slow attempt, and returns the time in the queue so far. */
  #enter(joinQueue: JoinQueue): number {
    if (this.#slowAttempts++ === 0) {
      this.#watching = new AbortController();
      void this.#watch(joinQueue, this.#watching.signal);
    }
    return this.#queuedMs();
  }

  #leave(): void {
    if (--this.#slowAttempts === 0) this.#watching?.abort(new Error('no attempt is slow any more'));
  }

  #queuedMs(): number {
    const waitMs = this.#runtime.monotonic() - (this.#waitingSinceMs ?? Infinity);
    return this.#waitedMs + (waitMs < LONG_WAIT_MS ? 0 : waitMs);
  }

  async #watch(joinQueue: JoinQueue, signal: AbortSignal): Promise<void> {
    const runtime = this.#runtime;
    while (!signal.aborted) {
      const sinceMs = (this.#waitingSinceMs = runtime.monotonic());
      // The worker's own statements report a database that fails.
      await joinQueue(signal).catch(() => undefined);
      if (signal !== this.#watching?.signal) return;
      this.#waitedMs = this.#queuedMs();
      this.#waitingSinceMs = undefined;
      if (runtime.monotonic() - sinceMs < LONG_WAIT_MS)
        await sleep(runtime, SLOW_ATTEMPT_MS, { signal }).catch(() => undefined);
    }
  }
}
