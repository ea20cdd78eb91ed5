import { type Deferred, deferred, type Runtime, type Timer } from '@quorate/runtime';

/** The longest time for which an acknowledgement waits for others. A crash repeats the messages of that time. */
const GATHER_MS = 50;

/**
 * Gathers acknowledgements while more messages wait for a handler than have finished. They then share a request, and so do the
 * messages that come in their place. A member that has nothing else to do acknowledges at once.
 */
export class FinishedMessages {
  #count = 0;
  #gathered: Deferred<void> | undefined;
  #timer: Timer | undefined;

  constructor(
    readonly runtime: Runtime,
    /** Counts the messages that could begin, and wait for a slot. */
    readonly waiting: () => number,
  ) {}

  /** Counts a message, and resolves when it is to be acknowledged. */
  add(): Promise<void> | undefined {
    if (++this.#count >= this.waiting()) {
      const gathered = this.#gathered?.promise;
      this.release();
      return gathered;
    }
    this.#timer ??= this.runtime.setTimer(GATHER_MS, this.release, { keepAlive: true });
    return (this.#gathered ??= deferred()).promise;
  }

  /** Lets all go that have gathered. */
  readonly release = (): void => {
    this.#timer?.cancel();
    this.#gathered?.resolve();
    [this.#count, this.#gathered, this.#timer] = [0, undefined, undefined];
  };
}
