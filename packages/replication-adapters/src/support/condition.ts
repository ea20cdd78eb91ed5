import { onAbort, type Runtime } from '@quorate/runtime';

/** A condition variable: waiters wake on every notification, and check for themselves what has changed. */
export class Condition {
  readonly #waiting = new Set<() => void>();

  constructor(private readonly runtime: Runtime) {}

  /** Resolves at the next `notifyAll`, after `timeoutMs`, or when the signal aborts, whichever is first. */
  wait(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake);
        timer.cancel();
        ignoreAbort();
        resolve();
      };
      const timer = this.runtime.setTimer(timeoutMs, wake);
      const ignoreAbort = onAbort(signal, wake);
      this.#waiting.add(wake);
    });
  }

  notifyAll(): void {
    if (this.#waiting.size === 0) return;
    for (const wake of [...this.#waiting]) wake();
  }
}
