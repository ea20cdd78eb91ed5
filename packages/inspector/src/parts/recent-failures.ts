// The failed attempts that this process has seen, for items whose tables keep only the text of the last error.
import { describeError } from '@quorate/runtime';
import { stackTraceOf } from '@quorate/runtime/internal';
import type { FailedAttempt } from '../panel.js';

const MAX = { items: 200, attempts: 5 };

/** Keeps the last attempts of the items that failed last. */
export class RecentFailures {
  /** The item that failed last comes last. */
  readonly #byId = new Map<string, readonly FailedAttempt[]>();

  add(id: string, label: string, thrown: unknown, atMs: number): void {
    const attempt = { label, at: new Date(atMs), error: describeError(thrown), stack: stackTraceOf(thrown) };
    const attempts = [...this.of(id), attempt].slice(-MAX.attempts);
    this.#byId.delete(id);
    this.#byId.set(id, attempts);
    const [oldest = id] = this.#byId.keys();
    if (this.#byId.size > MAX.items) this.#byId.delete(oldest);
  }

  /** The oldest first. */
  of(id: string): readonly FailedAttempt[] {
    return this.#byId.get(id) ?? [];
  }
}
