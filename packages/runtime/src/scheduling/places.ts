import { DeadlineEntry, Deadlines } from './deadlines.js';
import type { Runtime } from '../runtime.js';

/** Options of {@link Places}. */
export interface PlacesOptions {
  /** The number of calls that run at a time, not counting slow ones. */
  readonly limit: number;
  /**
   * Work that takes longer gives its place to others, and goes on.
   * @defaultValue 1_000
   */
  readonly slowAfterMs?: number;
}

/** A call that runs. */
export interface Place {
  /** Whether it has taken so long that others have its place. */
  readonly slow: boolean;
  /** Ends it. Call it once. */
  leave(): void;
}

/** The number of slow calls is at most this many times the limit. */
const SLOW_FACTOR = 16;

/**
 * Limits how many calls run at a time, without letting calls that hang keep all others waiting: a call gives its place up
 * after a second, although it goes on. The number of slow ones is bounded as well, by 16 times the limit.
 */
export class Places {
  readonly #limit: number;
  readonly #slowAfterMs: number;
  readonly #onFree: () => void;
  readonly #deadlines: Deadlines;
  #taken = 0;
  #slow = 0;

  /** `onFree` is called whenever there may be a free place again. */
  constructor(runtime: Runtime, { limit, slowAfterMs = 1_000 }: PlacesOptions, onFree: () => void) {
    this.#limit = limit;
    this.#slowAfterMs = slowAfterMs;
    this.#onFree = onFree;
    this.#deadlines = new Deadlines(runtime);
  }

  /** The number of calls that may begin now. */
  get free(): number {
    return Math.min(this.#limit - this.#taken + this.#slow, this.#limit * (1 + SLOW_FACTOR) - this.#taken);
  }

  /** Whether so many calls are slow that only new work should begin, and none that was slow before. */
  get crowded(): boolean {
    return this.#slow >= (this.#limit * SLOW_FACTOR) / 2;
  }

  take(): Place {
    const place = new TimedPlace(
      () => {
        this.#slow++;
        this.#onFree();
      },
      () => {
        this.#deadlines.remove(place);
        this.#taken--;
        if (place.slow) this.#slow--;
        this.#onFree();
      },
    );
    this.#taken++;
    this.#deadlines.addAfter(place, this.#slowAfterMs);
    return place;
  }
}

class TimedPlace extends DeadlineEntry implements Place {
  slow = false;
  readonly #onSlow: () => void;
  readonly leave: () => void;

  constructor(onSlow: () => void, leave: () => void) {
    super();
    this.#onSlow = onSlow;
    this.leave = leave;
  }

  override expired(): void {
    this.slow = true;
    this.#onSlow();
  }
}
