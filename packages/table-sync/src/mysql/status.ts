/** The state of a copy from MySQL, as `health()` shows it. */
import type { HealthSource, Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type { SyncTableStatus } from '../checksums/comparisons.js';
import type { SyncHealth } from '../run/start-sync.js';
import { LAG } from '../run/synchronize.js';

/** The waits with which every run begins. */
const CONNECTING = 'a connection';
export const READING_LOG = 'the log to be read';
const STANDING_BY = 'the process that follows under the same name to end';

/** The state of all tables. They always move together, so they wait together, too. It outlives a run that fails. */
export class CopyStatus implements HealthSource {
  readonly problems: HealthTracker;
  /** While all tables wait: a phrase that follows "waiting for". */
  waitingFor: string | undefined = CONNECTING;
  /** The report of a load that has not been stored yet. */
  announced: string | undefined;
  #hasFailed = false;
  /** The tables that the present round reads whole. */
  readonly loading = new Map<string, { rows: number; readonly estimatedRows: number }>();
  /** The time of the oldest change that no round has taken yet, and that of the present round's oldest. */
  #oldestMs: { waiting?: number | undefined; taken?: number | undefined } = {};

  constructor(
    private readonly runtime: Runtime,
    private readonly tables: readonly string[],
    report: (error: Error) => void,
  ) {
    this.problems = new HealthTracker(runtime, { report });
  }

  /** Notes that a run has failed, and that another one begins. */
  triesAgain(): void {
    this.#hasFailed = true;
    this.waitingFor = CONNECTING;
    this.loading.clear();
  }

  /** Notes that another process works, whose lag and problems are its own. */
  standsBy(): void {
    this.waitingFor = STANDING_BY;
    this.#oldestMs = {};
    this.announced = undefined;
    this.problems.regains('round');
    this.problems.regains('commit');
  }

  /** Notes a change of the source, with its time on this process's clock. */
  changed(atMs: number): void {
    this.#oldestMs.waiting ??= atMs;
  }

  roundBegan(): void {
    const { waiting, taken } = this.#oldestMs;
    this.#oldestMs = { taken: taken ?? waiting };
  }

  /** Notes that a round selects its rows, and which tables it reads whole. */
  reads(whole: Iterable<{ readonly name: string; readonly estimatedRows: number }>): void {
    this.waitingFor = undefined;
    for (const { name, estimatedRows } of whole) this.loading.set(name, { rows: 0, estimatedRows });
  }

  roundStored(): void {
    this.#oldestMs.taken = undefined;
    this.loading.clear();
    this.announced = undefined;
    this.#hasFailed = false;
  }

  /** The age of the oldest change that is not stored. A process that stands by has none. */
  readonly [LAG] = (): number | undefined => {
    if (this.waitingFor === STANDING_BY) return undefined;
    const { waiting, taken } = this.#oldestMs;
    const now = this.runtime.now();
    return Math.max(0, now - (taken ?? waiting ?? now));
  };

  health(): SyncHealth {
    const lagMs = this[LAG]();
    // Without tables, `startSync` goes on showing the reason of the failure.
    const isRetry = this.#hasFailed && [CONNECTING, READING_LOG].includes(this.waitingFor ?? '');
    const tables = isRetry ? [] : this.tables.map((table) => this.#stateOf(table));
    return { ...this.problems.health(), tables, ...(lagMs !== undefined && { lagMs }) };
  }

  #stateOf(table: string): SyncTableStatus {
    const { waitingFor, loading } = this;
    if (waitingFor !== undefined) return { table, state: 'waiting', waitingFor };
    const load = loading.get(table);
    if (load !== undefined) return { table, state: 'loading', ...load };
    return loading.size > 0
      ? { table, state: 'waiting', waitingFor: 'a load to end' }
      : { table, state: 'streaming' };
  }
}
