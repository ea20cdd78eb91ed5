import { numberOption } from '../values/options.js';
import { processWide } from '../process-wide.js';
import type { Runtime } from '../runtime.js';

/** The longest sleep. A timer is always set, so a part that sleeps keeps its process alive as one that polls does. */
export const LONGEST_SLEEP_MS = 86_400_000;

/** Checks the option `sleepAfterMs`. */
export function sleepAfterOption(sleepAfterMs: number | undefined): number {
  return sleepAfterMs === undefined ? Infinity : numberOption('sleepAfterMs', sleepAfterMs, { min: 1 });
}

const sleepers = /* @__PURE__ */ processWide('runtime#sleepers', () => new Set<() => void>());

/** Registers a part with `sleepAfterMs` for {@link wakeSleepers}, until the result is called. */
export function addSleeper(wake: () => void): () => void {
  sleepers.add(wake);
  return () => void sleepers.delete(wake);
}

/**
 * Wakes every part of this process that may be asleep, because work has become due that none of them knows of. The caller does not
 * know which of them use its database, so the others wake in vain.
 */
export function wakeSleepers(): void {
  for (const wake of sleepers) wake();
}

/** The option `sleepAfterMs` of a part that polls a database: it says when the polls may end, and for how long. */
export class IdleClock {
  readonly #runtime: Runtime;
  readonly #sleepAfterMs: number;
  #sleepAt = 0;

  constructor(runtime: Runtime, sleepAfterMs: number) {
    this.#runtime = runtime;
    this.#sleepAfterMs = sleepAfterMs;
    this.markActive();
  }

  /** There is work, or there may be some soon. */
  markActive(): void {
    this.#sleepAt = this.#runtime.monotonic() + this.#sleepAfterMs;
  }

  /** Whether it has not been active for `sleepAfterMs`. */
  get isIdleLong(): boolean {
    return this.#runtime.monotonic() >= this.#sleepAt;
  }

  /** How long a sleepy part may sleep. It is 0 if work is due too soon, or has come during the question. */
  async sleepMs(nextDueMs: () => Promise<number>): Promise<number> {
    const dueMs = await nextDueMs();
    if (dueMs <= this.#sleepAfterMs) this.markActive();
    return this.isIdleLong ? Math.min(dueMs, LONGEST_SLEEP_MS) : 0;
  }
}
