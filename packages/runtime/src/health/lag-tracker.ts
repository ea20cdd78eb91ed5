import type { Runtime } from '../runtime.js';

/** A follower that needs longer than this many milliseconds for what its source already had is behind. */
export const MAX_LAG_MS = 30_000;

/**
 * Tells a follower that keeps up from one that does not. Under steady writes neither ever reaches the end of the source, so
 * the follower gets the present end as its goal, and the next goal when it has reached that one. A follower that was late
 * for a goal stays behind until it reaches one in time, or has everything.
 */
export class LagTracker {
  readonly #runtime: Runtime;
  #goal: { end: number; readonly sinceMs: number } | undefined;
  #wasLate = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  get isBehind(): boolean {
    return this.#wasLate || this.#isLate();
  }

  /** Notes the position of the follower, and the end of its source. */
  observe(position: number, end: number): void {
    const goal = this.#goal;
    // Another source may end earlier.
    if (goal !== undefined && position < (goal.end = Math.min(goal.end, end))) return;
    this.#wasLate = position < end && this.#isLate();
    this.#goal = position < end ? { end, sinceMs: this.#runtime.monotonic() } : undefined;
  }

  #isLate(): boolean {
    return this.#goal !== undefined && this.#runtime.monotonic() - this.#goal.sinceMs > MAX_LAG_MS;
  }
}
