import { type Deferred, deferred } from './deferred.js';
import type { Runtime, Timer } from '../runtime.js';

/**
 * Lets a loop sleep until its next turn is due, or until somebody rings. A ring that comes while nobody waits ends the
 * next wait at once, so none is missed. For one waiting loop.
 */
export class Alarm {
  readonly #runtime: Runtime;
  readonly #keepAlive: boolean;
  #rung = false;
  /** The next wait ends by then, on the monotonic clock. */
  #dueAt = Number.POSITIVE_INFINITY;
  #timer: Timer | undefined;
  #waiting: Deferred<void> | undefined;

  /** A wait keeps the process alive unless `keepAlive` is false. */
  constructor(runtime: Runtime, { keepAlive = true }: { readonly keepAlive?: boolean | undefined } = {}) {
    this.#runtime = runtime;
    this.#keepAlive = keepAlive;
  }

  /** Whether the next wait will end at once. */
  get hasRung(): boolean {
    return this.#rung;
  }

  /** Resolves after `delayMs` (by default never), or as soon as it rings. */
  async wait(delayMs: number = Number.POSITIVE_INFINITY): Promise<void> {
    if (!this.#rung) {
      this.#waiting = deferred();
      this.#dueAt = Math.min(this.#dueAt, this.#runtime.monotonic() + delayMs);
      this.#setTimer();
      await this.#waiting.promise;
    }
    this.#rung = false;
    this.#dueAt = Number.POSITIVE_INFINITY;
    this.#waiting = undefined;
    this.#timer?.cancel();
  }

  /** Ends the wait now. */
  ring(): void {
    this.#rung = true;
    this.#waiting?.resolve();
  }

  /** Ends the wait within `delayMs` from now. */
  ringWithin(delayMs: number): void {
    const due = this.#runtime.monotonic() + delayMs;
    if (due >= this.#dueAt) return;
    this.#dueAt = due;
    this.#setTimer();
  }

  #setTimer(): void {
    this.#timer?.cancel();
    if (this.#waiting === undefined || this.#dueAt === Number.POSITIVE_INFINITY) return;
    const delayMs = Math.max(0, this.#dueAt - this.#runtime.monotonic());
    this.#timer = this.#runtime.setTimer(
      delayMs,
      () => {
        this.ring();
      },
      { keepAlive: this.#keepAlive },
    );
  }
}
