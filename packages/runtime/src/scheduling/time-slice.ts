import { platform } from '#platform';
import { type Deferred, deferred } from './deferred.js';
import type { Runtime, Timer } from '../runtime.js';

/** How long work may keep the event loop to itself, in milliseconds. */
const SLICE_MS = 10;

/**
 * Keeps repeated work from starving timers and sockets. Promises that resolve without I/O, as those of SQLite do, never
 * give the event loop a turn. A timer that is overdue shows this, so work that waits for I/O anyway is not slowed down.
 */
export class TimeSlice {
  readonly #runtime: Runtime;
  readonly #keepAlive: boolean;
  #current: { readonly endsAt: number; readonly timer: Timer; readonly ended: Deferred<void> } | undefined;

  /** A pause keeps the process alive unless `keepAlive` is false. */
  constructor(runtime: Runtime, { keepAlive = true }: { readonly keepAlive?: boolean | undefined } = {}) {
    this.#runtime = runtime;
    this.#keepAlive = keepAlive;
  }

  /** Call it between two steps. Returns a promise to wait for if the event loop is due a turn. */
  pauseIfDue(): Promise<void> | undefined {
    const nowMs = this.#runtime.monotonic();
    if (this.#current !== undefined)
      return nowMs > this.#current.endsAt ? this.#current.ended.promise : undefined;
    const timer = this.#runtime.setTimer(SLICE_MS, this.end, { keepAlive: this.#keepAlive });
    this.#current = { endsAt: nowMs + SLICE_MS, timer, ended: deferred() };
    return undefined;
  }

  /**
   * Waits if the event loop is due a turn. It does not wait for the timer, which a test may have faked. The work that follows is
   * always part of a slice.
   */
  async pause(): Promise<void> {
    for (let due = this.pauseIfDue(); due !== undefined; due = this.pauseIfDue()) {
      const overdue = this.#current;
      platform.nextTurn(() => {
        if (this.#current === overdue) this.end();
      });
      await due;
    }
  }

  /** Ends the present slice and its pause, and leaves no timer behind. */
  readonly end = (): void => {
    this.#current?.timer.cancel();
    this.#current?.ended.resolve();
    this.#current = undefined;
  };

  [Symbol.dispose](): void {
    this.end();
  }
}

const sharedSlices = new WeakMap<Runtime, TimeSlice>();

/**
 * Call it between two pages of a store that may answer without I/O. All loops of a runtime share one {@link TimeSlice}, whose timer
 * outlasts the work. A call that must leave no timer behind declares a slice of its own with `using`.
 */
export function yieldIfDue(runtime: Runtime): Promise<void> {
  const slice = sharedSlices.get(runtime) ?? new TimeSlice(runtime, { keepAlive: false });
  sharedSlices.set(runtime, slice);
  return slice.pause();
}

/** Cancels the timer of {@link yieldIfDue}, so that a part that closes leaves none behind. Work that goes on begins a new slice. */
export function endSharedSlice(runtime: Runtime): void {
  sharedSlices.get(runtime)?.end();
}

/** The same items. The event loop gets a turn between two of them whenever making and using them has taken a time slice. */
export async function* paced<T>(
  runtime: Runtime,
  items: AsyncIterable<T> | Iterable<T>,
): AsyncGenerator<T, void, undefined> {
  const slice = new TimeSlice(runtime);
  try {
    await slice.pause();
    for await (const item of items) {
      yield item;
      await slice.pause();
    }
  } finally {
    slice.end();
  }
}
