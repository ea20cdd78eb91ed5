/** The tables that the target of `startSync` has refused. They wait for a growing time, while the others go on. */
import { describeError, type ErrorReporter, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type { ChangeBatch } from '../contract.js';
import type { WriteRefusedError } from '../errors.js';

const FIRST_PAUSE_MS = 1_000;
const MAX_PAUSE_MS = 300_000;

/** All waiting tables are tried again at the same time, because they may need each other's rows. */
export class WaitingTables {
  readonly #health: HealthTracker;
  /** The last refusal of each table that has not been loaded since. */
  readonly #refused = new Map<string, Error>();
  #held: readonly string[] = [];
  #pauses = 0;
  #retryAt = 0;
  /** The time of the first refusal since the last batch that was stored. */
  #stoppedAt: number | undefined;

  constructor(
    private readonly runtime: Runtime,
    private readonly report: ErrorReporter,
  ) {
    this.#health = new HealthTracker(runtime);
  }

  /** The milliseconds until the next attempt. */
  get pauseMs(): number {
    return Math.max(0, this.#retryAt - this.runtime.monotonic());
  }

  /** The tables to leave out, each with a phrase that follows "waiting for". */
  held(): Map<string, string> {
    return new Map(this.#held.map((id) => [id, `a cure of ${describeError(this.#refused.get(id))}`]));
  }

  /**
   * Lets the refused tables wait, and returns true. For a change it returns false during the first `graceMs`: the other half of
   * a migration usually follows within that time, and then no table needs a reload.
   */
  setAside(
    error: WriteRefusedError,
    { tables = [], log, reload }: ChangeBatch<unknown>,
    graceMs: number,
  ): boolean {
    const [ids, now] = [error.refusal.tables, this.runtime.monotonic()];
    const waiting = tables.flatMap((table) => (table.waiting === true ? [table.id] : []));
    if (ids.every((id) => waiting.includes(id))) return false;
    this.#stoppedAt ??= now;
    const isNewChange =
      log === 'changes' && reload === undefined && !ids.every((id) => this.#refused.has(id));
    if (isNewChange && (now - this.#stoppedAt < graceMs || ids.length === tables.length)) return false;
    if (waiting.length === 0) this.pause();
    this.#held = [...waiting, ...ids];
    for (const id of ids) {
      this.#refused.set(id, error);
      this.#health.lacks(id, error);
    }
    const when = this.pauseMs > 0 ? `in ${Math.ceil(this.pauseMs / 1_000)} s` : 'at once';
    this.report(error, `the copy of ${ids.join(', ')} waits, and is tried again ${when}`);
    return true;
  }

  /** Begins a pause that is twice as long as the last. */
  pause(): void {
    this.#retryAt = this.runtime.monotonic() + Math.min(MAX_PAUSE_MS, FIRST_PAUSE_MS * 2 ** this.#pauses++);
  }

  /** Notes a batch that the target has committed. */
  stored({ outdated = [], provisional = false }: ChangeBatch<unknown>): void {
    if (provisional) return;
    this.#stoppedAt = undefined;
    for (const id of this.#refused.keys()) {
      if (outdated.includes(id)) continue;
      this.#refused.delete(id);
      this.#health.regains(id);
      this.#held = this.#held.filter((other) => other !== id);
    }
    if (this.#refused.size === 0) this.#pauses = this.#retryAt = 0;
  }

  /** Undefined unless a table waits. */
  health(): Health | undefined {
    return this.#health.hasProblems ? this.#health.health() : undefined;
  }
}
