/**
 * Watches the queue of the pool. A coordinator runs more sagas at once than a pool has connections, so a healthy step could
 * spend its whole time limit in that queue.
 *
 * A step may reach the pool through any client, so its own wait cannot be seen. Instead, while some attempt is slow, the
 * coordinator joins the queue itself, again and again. While it has to wait there, the limits of attempts stand still and slow
 * definitions take up no more sagas. Afterwards they begin with a few, and double that number while the queue stays short.
 */
import { type Runtime, sleep, type Timer } from '@quorate/runtime';

/** Attempts that end within this time cost no look at the pool. It is also the pause between two looks at a free pool. */
const SLOW_ATTEMPT_MS = 500;
/** A shorter wait is an ordinary one. With {@link SLOW_ATTEMPT_MS} it is under the second after which a run frees its slot. */
const LONG_WAIT_MS = 250;
/** An attempt ends after this many times its limit, even if the queue never moves. */
const MAX_STRETCH = 10;
/** The sagas that slow definitions may take up after a long wait. */
const FIRST_GRANT = 8;

/** Waits for a connection of the pool, and gives it back. */
export type JoinQueue = (signal: AbortSignal) => Promise<unknown>;

/** A clock that stands still while the pool has a long queue, and the room that this queue leaves for more work. */
export class PoolQueue {
  readonly #runtime: Runtime;
  readonly #joinQueue: JoinQueue | undefined;
  readonly #onRoom: () => void;
  #slowAttempts = 0;
  #watching: AbortController | undefined;
  /** The sum of the long waits that are over. */
  #waitedMs = 0;
  #waitingSinceMs: number | undefined;
  #room = Infinity;

  /** Without `joinQueue` there is no pool, and this is the runtime's clock. */
  constructor(runtime: Runtime, joinQueue: JoinQueue | undefined, onRoom: () => void) {
    this.#runtime = runtime;
    this.#joinQueue = joinQueue;
    this.#onRoom = onRoom;
  }

  /** The number of sagas of slow definitions that may be taken up now. */
  get room(): number {
    return this.#longWaitMs() > 0 ? 0 : Math.max(0, this.#room);
  }

  /** A saga of a slow definition was taken up. */
  take(): void {
    this.#room--;
  }

  monotonic(): number {
    return this.#runtime.monotonic() - this.#waitedMs - this.#longWaitMs();
  }

  /** Sets the limit of an attempt on this clock. */
  setTimer(timeoutMs: number, onExpired: () => void): Timer {
    const runtime = this.#runtime;
    const joinQueue = this.#joinQueue;
    if (joinQueue === undefined || timeoutMs <= SLOW_ATTEMPT_MS)
      return runtime.setTimer(timeoutMs, onExpired);
    const dueMs = this.monotonic() + timeoutMs;
    const latestMs = runtime.monotonic() + MAX_STRETCH * timeoutMs;
    let isCounted = false;
    const cancel = (): void => {
      timer.cancel();
      if (isCounted) this.#leave();
      isCounted = false;
    };
    const check = (): void => {
      const leftMs = Math.min(dueMs - this.monotonic(), latestMs - runtime.monotonic());
      if (leftMs < 1) {
        cancel();
        onExpired();
        return;
      }
      if (!isCounted) this.#enter(joinQueue);
      isCounted = true;
      // A limit that stands still just before its end is not checked every millisecond.
      timer = runtime.setTimer(this.#longWaitMs() > 0 ? Math.max(leftMs, LONG_WAIT_MS) : leftMs, check);
    };
    let timer = runtime.setTimer(SLOW_ATTEMPT_MS, check);
    return { cancel };
  }

  #enter(joinQueue: JoinQueue): void {
    if (this.#slowAttempts++ > 0) return;
    this.#watching = new AbortController();
    void this.#watch(joinQueue, this.#watching.signal);
  }

  #leave(): void {
    if (--this.#slowAttempts > 0) return;
    this.#watching?.abort(new Error('no attempt is slow any more'));
    this.#endWait(Infinity);
  }

  /** The time that the present look has waited, if that is long. */
  #longWaitMs(): number {
    const waitMs = this.#runtime.monotonic() - (this.#waitingSinceMs ?? Infinity);
    return waitMs < LONG_WAIT_MS ? 0 : waitMs;
  }

  #endWait(room: number): void {
    const wasFull = this.room === 0;
    this.#waitedMs += this.#longWaitMs();
    this.#waitingSinceMs = undefined;
    this.#room = room;
    if (wasFull) this.#onRoom();
  }

  async #watch(joinQueue: JoinQueue, signal: AbortSignal): Promise<void> {
    const isOver = (): boolean => signal.aborted;
    for (let grant = Infinity; !isOver();) {
      this.#waitingSinceMs = this.#runtime.monotonic();
      // The worker's own statements report a database that fails.
      await joinQueue(signal).catch(() => undefined);
      if (isOver()) return;
      const wasLong = this.#longWaitMs() > 0;
      grant = wasLong ? FIRST_GRANT : 2 * grant;
      this.#endWait(grant);
      if (!wasLong) await sleep(this.#runtime, SLOW_ATTEMPT_MS, { signal }).catch(() => undefined);
    }
  }
}
