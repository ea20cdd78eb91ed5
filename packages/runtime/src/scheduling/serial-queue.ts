/** Runs async tasks one at a time, in the order of the calls. A task that fails does not stop the next. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  /** Starts `task` when the earlier ones have ended, never within this call. A task must not wait for a later one. */
  run<R>(task: () => R | PromiseLike<R>): Promise<R> {
    const result = this.#last.then(() => task());
    this.#last = result.catch(() => undefined);
    return result;
  }

  /** Resolves when the tasks that were given so far have ended. Never rejects. */
  settled(): Promise<unknown> {
    return this.#last;
  }
}
