// Only the packages of 1.0.0 use this. They run on every later version of this package.
import { Deadlines } from './deadlines.js';
import type { Runtime } from '../runtime.js';

/** Options of {@link FairShare}. */
export interface FairShareOptions {
  /** The number of calls that run at a time, not counting slow ones. */
  readonly limit: number;
  /**
   * A call that takes longer frees its slot, and goes on.
   * @defaultValue 1_000
   */
  readonly slowAfterMs?: number;
}

/** A call that runs. */
export interface Slot {
  /** Whether it has taken so long that its slot is free again. */
  readonly slow: boolean;
  /** Ends it. Call it once. */
  leave(): void;
}

/** A group's slow calls are at most this many times the limit. */
const SLOW_FACTOR = 16;

/**
 * Shares slots between groups of calls, such as topics or saga definitions, so that a group whose calls hang cannot
 * starve the others.
 *
 * No call keeps a slot for more than a second, and a free slot belongs to the waiting group with the fewest running
 * calls. Slow calls count against their own group alone. So a healthy group starts within a second, provided that the
 * caller has its work at hand: fetch work for each group, or leave out the groups that are `congested`.
 *
 * @deprecated Use `Slots`, whose limits do not bend.
 */
export class FairShare<Group = string> {
  readonly #limit: number;
  readonly #slowAfterMs: number;
  readonly #onFree: () => void;
  readonly #deadlines: Deadlines;
  readonly #groups = new Map<Group, { running: number; slow: number }>();
  #taken = 0;

  /** `onFree` is called whenever there may be a free slot again. */
  constructor(runtime: Runtime, { limit, slowAfterMs = 1_000 }: FairShareOptions, onFree: () => void) {
    this.#limit = limit;
    this.#slowAfterMs = slowAfterMs;
    this.#onFree = onFree;
    this.#deadlines = new Deadlines(runtime);
  }

  /** The number of free slots. */
  get free(): number {
    return this.#limit - this.#taken;
  }

  /** The number of calls of `group` that may begin now. */
  freeFor(group: Group): number {
    // Slots of calls that hang come free only once a second, so their groups leave a few to the others.
    const reserved = this.#limit >= 4 && this.congested(group) ? Math.ceil(this.#limit / SLOW_FACTOR) : 0;
    return Math.max(0, Math.min(this.free - reserved, this.#limit * (1 + SLOW_FACTOR) - this.running(group)));
  }

  /** The number of calls of `group` that run, slow ones included. */
  running(group: Group): number {
    return this.#groups.get(group)?.running ?? 0;
  }

  /** Whether `group` has slow calls. */
  congested(group: Group): boolean {
    return (this.#groups.get(group)?.slow ?? 0) > 0;
  }

  /** The one of the `waiting` groups that gets the next slot; of equals, the first. Undefined if none may begin a call. */
  next(waiting: Iterable<Group>): Group | undefined {
    let best: Group | undefined;
    for (const group of waiting) {
      if (this.freeFor(group) <= 0) continue;
      if (best === undefined || this.running(group) < this.running(best)) best = group;
    }
    return best;
  }

  /** Begins a call of `group`. A light call counts as the part `weight` of one: a power of two, so that sums are exact. */
  take(group: Group, weight = 1): Slot {
    const counts = this.#groups.get(group) ?? { running: 0, slow: 0 };
    this.#groups.set(group, counts);
    counts.running += weight;
    this.#taken += weight;
    const timer = this.#deadlines.setTimer(this.#slowAfterMs, () => {
      slot.slow = true;
      counts.slow++;
      this.#taken -= weight;
      this.#onFree();
    });
    const slot: { slow: boolean; leave(): void } = {
      slow: false,
      leave: () => {
        timer.cancel();
        if (slot.slow) counts.slow--;
        else this.#taken -= weight;
        counts.running -= weight;
        if (counts.running === 0) this.#groups.delete(group);
        this.#onFree();
      },
    };
    return slot;
  }
}
