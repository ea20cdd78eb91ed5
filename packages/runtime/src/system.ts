import { platform } from '#platform';
import type { Runtime, Timer } from './runtime.js';
import { numberOption } from './values/options.js';

/** The time that fake timers, such as those of Jest and Vitest, have skipped. It is 0 outside of tests. */
let skippedMs = 0;
const monotonic = (): number => platform.clock.now() + skippedMs;

/** A real timer is early by a millisecond or two at most. */
const MAX_EARLY_MS = 20;

/** Node's timers hold delays in 32 bits; a longer one would fire at once. */
const MAX_NATIVE_DELAY_MS = 2 ** 31 - 1;

class SystemTimer implements Timer {
  readonly #due: number;
  readonly #run: () => void;
  readonly #keepAlive: boolean;
  #handle: NodeJS.Timeout | undefined;

  constructor(delayMs: number, run: () => void, keepAlive: boolean) {
    this.#due = monotonic() + delayMs;
    this.#run = run;
    this.#keepAlive = keepAlive;
    this.#arm(delayMs);
  }

  cancel(): void {
    clearTimeout(this.#handle);
  }

  #arm(remainingMs: number): void {
    // Node rounds a delay down to whole milliseconds and may then fire early against `monotonic`.
    const native = Math.min(Math.ceil(Math.max(remainingMs, 0)), MAX_NATIVE_DELAY_MS);
    // The fake timers of Jest and Vitest carry their clock.
    const isFake = 'clock' in setTimeout;
    this.#handle = setTimeout(() => {
      const left = this.#due - monotonic();
      const beyondMs = Math.max(remainingMs - native, 0);
      const earlyMs = left - beyondMs;
      // Our clock follows a fake timer. Unlike a faked `performance`, it never goes back when the fakes come and go.
      const isSkipped = earlyMs > (isFake ? 0 : MAX_EARLY_MS);
      if (isSkipped) skippedMs += earlyMs;
      const restMs = isSkipped ? beyondMs : left;
      if (restMs > 0) this.#arm(restMs);
      else this.#run();
    }, native);
    if (!this.#keepAlive) platform.unref(this.#handle);
  }
}

/** The machine's own clocks, timers and randomness. The one place in the toolkit that touches them. */
export const systemRuntime: Runtime = Object.freeze({
  now: () => Date.now(),
  monotonic,
  setTimer(delayMs: number, run: () => void, options: { readonly keepAlive?: boolean } = {}): Timer {
    numberOption('delayMs', delayMs, { min: Number.NEGATIVE_INFINITY });
    return new SystemTimer(delayMs, run, options.keepAlive === true);
  },
  random: () => Math.random(),
  randomBytes: platform.randomBytes,
});
