import { deferred, type Deferred } from '@quorate/runtime';

/** Notifies any number of waiters of the next change, through one promise. */
export class Notifier {
  #next: Deferred<void> | undefined;

  /** Resolves at the next `notify`. */
  next(): Promise<void> {
    this.#next ??= deferred();
    return this.#next.promise;
  }

  notify(): void {
    this.#next?.resolve();
    this.#next = undefined;
  }
}
