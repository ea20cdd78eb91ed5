/**
 * The state that the transactions and the recovery of one process share: names, epochs and deadlines.
 *
 * "No decision means abort" holds only in the log in which the transaction would have been decided. So a transaction is named
 * after an epoch, a second or so in the life of its process, and the log gets a record of that epoch before the first branch
 * prepares. A log without the record is empty, older than the epoch, or another deployment's, and may presume nothing.
 */

import { abortable, type ErrorReporter, linkSignals, randomId, type Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import type { CallOptions, DecisionLog, Participant } from '../contract.js';
import { epochOf, epochPrefix, epochRecord, processPrefix } from '../core/names.js';
import { HeuristicOutcomeError, ManagerClosedError } from '../errors.js';
import { atomicCommitEvents } from '../events.js';
import { CommitHealth } from './commit-health.js';

/** The checked options of a transaction manager. */
export interface CoordinatorOptions {
  /** The beginning of the names of all transactions of this coordinator, in every process. */
  readonly prefix: string;
  readonly participants: readonly Participant[];
  readonly decisions: DecisionLog;
  readonly runtime: Runtime;
  readonly report: ErrorReporter;
  readonly abandonedAfterMs: number;
  readonly storeTimeoutMs: number;
}

interface Epoch {
  /** The beginning of the names of its transactions. */
  readonly prefix: string;
  /** The monotonic time from which on new transactions get another epoch. */
  readonly endsAt: number;
  running: number;
  /** The write of its record, unless that failed. */
  written?: Promise<void> | undefined;
  /** Whether a branch of it may still be prepared. */
  hasLeftovers: boolean;
}

/** A log that loses less than this, counted back from the start of a transaction, can pass for the right one. */
const EPOCH_MS = 1000;

/** One process of a coordinator. */
export class Coordinator {
  /** The beginning of the names of this process's transactions. */
  readonly own: string;
  readonly commits: CommitHealth;
  readonly #hasEpochs: boolean;
  #halted = new AbortController();
  readonly #running = new Map<string, Epoch>();
  /** Epochs whose record may be in the log, and was not handed out for completion. */
  readonly #recorded = new Set<Epoch>();
  #epoch: Epoch | undefined;
  #second = 0;
  #count = 0;
  #isLogChecked = false;

  constructor(readonly options: CoordinatorOptions) {
    const { prefix, runtime, decisions } = options;
    this.commits = new CommitHealth(runtime);
    this.#hasEpochs = decisions.openEpoch !== undefined && decisions.hasEpoch !== undefined;
    this.own = processPrefix(prefix, randomId(runtime), this.#hasEpochs);
  }

  /** Aborts when the manager's time to close is up. */
  get halted(): AbortSignal {
    return this.#halted.signal;
  }

  /** Ends every call until `ending` has settled. `outcome` and `recover` of a closed manager still work. */
  async halt(ending: Promise<unknown>): Promise<void> {
    this.#halted.abort(new ManagerClosedError());
    await ending;
    this.#halted = new AbortController();
  }

  /** Calls a participant or the log, and gives up after `storeTimeoutMs`, with `signal`, or when it is halted. */
  async call<T>(
    what: string,
    work: (options: { readonly signal: AbortSignal }) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const { runtime, storeTimeoutMs: timeoutMs } = this.options;
    using wanted = linkSignals(this.halted, signal);
    return await withDeadline(runtime, { timeoutMs, what, signal: wanted.signal }, (signal) =>
      work({ signal }),
    );
  }

  /** Names a new transaction, which counts as running until {@link Coordinator.end}. */
  begin(): string {
    const { runtime } = this.options;
    const now = runtime.monotonic();
    if (this.#epoch === undefined || now >= this.#epoch.endsAt) {
      this.#second = Math.max(this.#second + 1, Math.floor(runtime.now() / 1000));
      const prefix = this.#hasEpochs ? epochPrefix(this.own, this.#second) : this.own;
      this.#epoch = { prefix, endsAt: now + EPOCH_MS, running: 0, hasLeftovers: false };
    }
    const id = `${this.#epoch.prefix}-${(this.#count++).toString(36)}`;
    this.#epoch.running++;
    this.#running.set(id, this.#epoch);
    return id;
  }

  /** This process has stopped working on a transaction. `hasLeftovers` says that a branch may still be prepared. */
  end(id: string, hasLeftovers: boolean): void {
    const epoch = this.#running.get(id);
    if (epoch === undefined) return;
    this.#running.delete(id);
    epoch.running--;
    epoch.hasLeftovers ||= hasLeftovers;
  }

  /** Whether this process still works on a transaction, or on one of the epoch that `id` is the record of. */
  isRunning(id: string): boolean {
    return this.#running.has(id) || [...this.#recorded].some(({ prefix }) => epochRecord(prefix) === id);
  }

  /** Finds a log that cannot be used before the first transaction depends on it. */
  async checkLog(id: string, signal: AbortSignal): Promise<void> {
    if (this.#isLogChecked) return;
    await abortable(this.options.decisions.find(id, { signal }), signal);
    this.#isLogChecked = true;
  }

  /** Resolves once the log durably has the epoch of a running transaction. */
  async recordEpoch(id: string): Promise<void> {
    const epoch = this.#running.get(id);
    if (!this.#hasEpochs || epoch === undefined) return;
    const { decisions, participants } = this.options;
    this.#recorded.add(epoch);
    epoch.written ??= this.call('storing an epoch', async (call) => {
      const receipts = Object.fromEntries(participants.map(({ name }) => [name, '']));
      await decisions.openEpoch?.({ id: epochRecord(epoch.prefix), receipts }, call);
    }).catch((error: unknown) => {
      epoch.written = undefined;
      throw error;
    });
    await this.commits.ofLog('epoch', epoch.written);
  }

  /** Whether the log is the one in which a transaction was to be decided. True for a name without an epoch. */
  async logKnows(id: string, signal?: AbortSignal): Promise<boolean> {
    const { decisions } = this.options;
    const epoch = epochOf(id);
    if (epoch === undefined) return true;
    const has = async (call: CallOptions): Promise<boolean> =>
      decisions.hasEpoch?.(epoch, id, call) ?? (await decisions.find(epoch, call)) !== undefined;
    return this.call(`reading the epoch of ${id}`, has, signal);
  }

  /** Forgets the epochs that are over, and returns the records of those that left no branch behind. */
  takeFinishedEpochs(isClosing: boolean): string[] {
    const now = isClosing ? Infinity : this.options.runtime.monotonic();
    const over = [...this.#recorded].filter(({ running, endsAt }) => running === 0 && now >= endsAt);
    for (const epoch of over) this.#recorded.delete(epoch);
    return over.filter(({ hasLeftovers }) => !hasLeftovers).map(({ prefix }) => epochRecord(prefix));
  }

  /** Reports a participant that ended its branch against the decision. */
  heuristic(id: string, participant: string): void {
    this.options.report(
      new HeuristicOutcomeError(id, [participant]),
      'a participant did not follow a decision',
    );
    if (atomicCommitEvents.heuristic.active) atomicCommitEvents.heuristic.publish({ id, participant });
  }
}
