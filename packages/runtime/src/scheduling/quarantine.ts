import type { Runtime } from '../runtime.js';
import { settleWithin } from './bounded-waits.js';
import { type Deferred, deferred } from './deferred.js';
import { SerialQueue } from './serial-queue.js';

/** The longest wait of a suspect for other handlers to end, and of other handlers for a suspect. */
const PATIENCE_MS = 10_000;

/**
 * Runs the suspects of a crash alone, so that the next crash tells which one is guilty. Two suspects never
 * run together. Other handlers stay apart from a suspect as long as neither takes more than ten seconds.
 */
export class Quarantine {
  readonly #runtime: Runtime;
  readonly #onOpen: () => void;
  #others = 0;
  #suspects = 0;
  /** Whether the running suspect has used up its time alone. */
  #isOverdue = false;
  /** Whether the other handlers that still run have been waited for. */
  #hasWaited = false;
  #idle: Deferred<void> | undefined;
  readonly #turns = new SerialQueue();

  /** `onOpen` is called when other handlers may begin again. */
  constructor(runtime: Runtime, onOpen: () => void) {
    this.#runtime = runtime;
    this.#onOpen = onOpen;
  }

  /** Whether other handlers may begin. */
  get isOpen(): boolean {
    return this.#suspects === 0 || this.#isOverdue;
  }

  /** Counts a handler that is no suspect, until {@link leave}. */
  enter(): void {
    this.#others++;
    this.#hasWaited = false;
  }

  leave(): void {
    if (--this.#others === 0) this.#idle?.resolve();
  }

  /** Runs a suspect after those before it. */
  alone<R>(work: () => Promise<R>): Promise<R> {
    this.#suspects++;
    return this.#turns.run(() => this.#run(work));
  }

  async #run<R>(work: () => Promise<R>): Promise<R> {
    if (this.#others > 0 && !this.#hasWaited) {
      this.#idle = deferred();
      await settleWithin(this.#runtime, PATIENCE_MS, this.#idle.promise);
    }
    this.#hasWaited = true;
    const patience = this.#runtime.setTimer(PATIENCE_MS, () => {
      this.#isOverdue = true;
      this.#onOpen();
    });
    try {
      return await work();
    } finally {
      patience.cancel();
      this.#isOverdue = false;
      if (--this.#suspects === 0) this.#onOpen();
    }
  }
}
