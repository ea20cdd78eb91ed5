import { type Runtime, sleep } from '@quorate/runtime';
import { backoffDelayMs } from '@quorate/runtime/internal';

const MAX_DELAY_MS = 2_000;

/** For each node, the transactions that have met a conflict and not ended yet, through any of its clients. */
const contendersByLog = new WeakMap<object, Set<ConflictBackoff>>();

/**
 * Spreads out the retries of one transaction. Of the attempts that overlap on a key only one commits, so without a delay n transactions
 * write about n²/2 entries.
 *
 * The delay doubles with each conflict, up to the time that the node's other contenders need for one attempt each. It must not grow
 * further: a caller on a follower loses most races against a busy leader, and needs many attempts.
 *
 * One contender of a node is always awake, so all of them finish even in a test whose timers stand still.
 */
export class ConflictBackoff {
  readonly #runtime: Runtime;
  readonly #contenders: Set<ConflictBackoff>;
  #conflicts = 0;
  /** Set while it waits. */
  #pause: AbortController | undefined;

  constructor(runtime: Runtime, log: object) {
    this.#runtime = runtime;
    this.#contenders = contendersByLog.get(log) ?? new Set();
    contendersByLog.set(log, this.#contenders.add(this));
  }

  /** Waits after an attempt that took `attemptMs` and met a conflict. */
  async wait(attemptMs: number): Promise<void> {
    const maxMs = Math.min(MAX_DELAY_MS, attemptMs * (this.#contenders.size - 1));
    const delayMs = backoffDelayMs(this.#runtime, ++this.#conflicts, {
      minMs: Math.min(attemptMs, maxMs),
      maxMs,
    });
    if (delayMs === 0 || !this.#isAnotherAwake()) return;
    this.#pause = new AbortController();
    await sleep(this.#runtime, delayMs, { signal: this.#pause.signal }).catch(() => undefined);
    this.#pause = undefined;
  }

  /** The transaction has ended, and no longer contends. */
  end(): void {
    this.#contenders.delete(this);
    const [oldest] = this.#contenders;
    if (oldest !== undefined && !this.#isAnotherAwake()) oldest.#pause?.abort();
  }

  #isAnotherAwake(): boolean {
    return [...this.#contenders].some((one) => one !== this && one.#pause === undefined);
  }
}
