/**
 * Data synchronisation in five steps.
 *
 * ```text
 * collect ─► validate ─► transfer ─► merge ─► receive: the position is saved with the rows
 *               └─► quarantine         └─► conflicts
 * ```
 *
 * The target merges, within its transaction, because only there can nobody change a record between reading and writing it.
 */
import {
  DeadlineError,
  deferred,
  type ErrorReporter,
  functionOption,
  type HealthSource,
  identifierOption,
  linkSignals,
  numberOption,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { CLOSE_GRACE_MS, settleWithin, withDeadline } from '@quorate/runtime/internal';
import { amended, unreadText } from '@quorate/sql/internal';
import { CopyDiffersError, OutboxError, ReloadRefusedError, WriteRefusedError } from '../errors.js';
import type { ChangeBatch, Conflict, SyncRun, SyncSource, SyncTarget, TargetCall } from '../contract.js';
import { type ValidationOptions, validator } from './validation.js';
import { WholeCall } from './whole-call.js';
import type { WaitingTables } from './waiting-tables.js';
import { COMPARE, type Comparable, type CompareAnswer, type CompareRequest } from '../checksums/requests.js';
import { REPAIR_REQUEST } from '../checksums/comparisons.js';
import { isAnyWrapped, isOverwriting } from '../checksums/wrappers.js';

/** The progress of {@link synchronize}. */
export interface SyncProgress {
  /** Changes that were collected. */
  readonly collected: number;
  /** Changes that did not pass `schema` or `validate`. */
  readonly quarantined: number;
  /** Changes that the target received. */
  readonly received: number;
  /** Received changes that were in conflict with a stored record. */
  readonly conflicts: number;
  /** Collected changes per second since the beginning. */
  readonly perSecond: number;
}

/** Options of {@link synchronize}. */
export interface SynchronizeOptions<Row> extends ValidationOptions<Row> {
  /** Names the run: one with the same name continues where the last ended. One name per source. 1 to 255 bytes. */
  readonly name: string;
  readonly from: SyncSource<Row>;
  readonly to: SyncTarget<Row>;
  /** Called after the batch is stored, so a crash can lose the report. An old change that comes again is a conflict, too. */
  readonly onConflict?: (conflict: Conflict<Row>) => unknown;
  /** Called after each batch. A source that waits for changes may send empty ones. */
  readonly onProgress?: (progress: SyncProgress) => void;
  /**
   * The milliseconds that the target has for a batch; twenty times as many for one that empties it, ends a new load, or is merged like one. Then the call is abandoned,
   * and the run rejects with a `DeadlineError`.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number;
  /** Ends the run after the batch under way. */
  readonly signal?: AbortSignal;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/**
 * Brings everything from a source to a target, and resolves when the source has no more. Rejects with the first error of
 * source or target, and with the signal's reason; call it again to continue after the last batch that was stored, or
 * let `startSync` do that.
 */
export async function synchronize<Row>(options: SynchronizeOptions<Row>): Promise<SyncProgress> {
  return new Run(options).run();
}

const OPTIONS = {
  name: true,
  from: true,
  to: true,
  schema: true,
  validate: true,
  quarantine: true,
  onConflict: true,
  onProgress: true,
  timeoutMs: true,
  signal: true,
  runtime: true,
} as const;
const EMPTYING_FACTOR = 20;
/** Targets that refused a reload, or timed out during one, as one with a single connection does. Their next load is a whole one. */
const crowded = new WeakSet<object>();

/** The run as our own source of a log sees it. */
export interface LogRun extends SyncRun {
  readonly name?: string;
  readonly compare?: ((request: CompareRequest) => Promise<CompareAnswer>) | undefined;
  /** Whether the run leaves out rows on purpose. */
  readonly isFiltered?: boolean;
  /** Whether the source or the target is a user's wrapper. */
  readonly isWrapped?: boolean;
  /** Whether the target may get a row twice. */
  readonly mayRepeat?: boolean;
  /** Tells the run whether it may load a table again to get past a refused write. */
  readonly setRepairs?: (repairs: boolean) => void;
  readonly waiting?: Pick<WaitingTables, 'held' | 'pauseMs'> | undefined;
}

/** A symbol, because a target may pass its call on as the options of a query. */
export const ON_SLOW: unique symbol = Symbol.for('quorate.sync.onSlow');

/** The function by which a source's connection tells its lag after its run has failed. */
export const LAG: unique symbol = Symbol.for('quorate.sync.lag');

export const MORE_TIME: unique symbol = Symbol.for('quorate.sync.moreTime');

export const ON_WARNING: unique symbol = Symbol.for('quorate.sync.onWarning');

/** A call as our own targets see it. */
export interface RunCall extends TargetCall {
  /** Reports to the `onError` of `startSync`. */
  readonly [ON_WARNING]?: ErrorReporter | undefined;
  /** Tells the run why the present transaction will be slow. */
  readonly [ON_SLOW]?: (reason: Error) => void;
  /** Replaces the limits of this call by those of a load. */
  readonly [MORE_TIME]?: () => Promise<RunCall>;
}

/** The parts of `startSync` that a run reports to. */
interface Background {
  /** Ends the run, and also the batch in flight. */
  readonly abandon?: AbortSignal;
  /** Without it, a table that is refused ends the run. */
  readonly waiting?: WaitingTables;
  /** Gets the reason why the target is slow, and undefined when its transaction has ended. */
  readonly onSlow?: (reason: Error | undefined) => void;
  readonly onWarning?: ErrorReporter;
}

/** Adds the cure for a copy that is not repaired. */
function withAdvice({ refusal, cause }: WriteRefusedError): WriteRefusedError {
  const reason = `${refusal.reason}. If the source's present rows fit, ${REPAIR_REQUEST}`;
  return new WriteRefusedError({ ...refusal, reason }, cause);
}

/** One call of {@link synchronize}. */
export class Run<Row> {
  /** The source's connection, if it has one. */
  connection: (HealthSource & { readonly [LAG]?: () => number | undefined }) | undefined;
  readonly #options: SynchronizeOptions<Row>;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #valid: ReturnType<typeof validator<Row>>;
  readonly #abandon: AbortSignal | undefined;
  readonly #waiting: WaitingTables | undefined;
  readonly #isFiltered: boolean;
  readonly #began: number;
  readonly #counts = { collected: 0, received: 0, conflicts: 0 };
  #position: string | undefined;
  /** The last batch, as the source gave it. */
  #batch: ChangeBatch<Row> | undefined;
  /** Whether the last batch belongs to a new load that is merged into the rows. */
  #isMerging = false;
  /** Whether the last batch came after others of its round of states, which another attempt would read again. */
  #isLongRound = false;
  /** False if a refused write must not cause a reload, which would undo the changes that were made in the copy. */
  #repairs = true;
  /** The call with the parts of a transaction or load. While it is open, the target is ahead of its saved position. */
  #parts: WholeCall<Row> | undefined;
  /** The call with a reload, beside the others. */
  #reload: WholeCall<Row> | undefined;
  /** The tables that the target found wrong since the last batch that it stored. */
  readonly #differing = new Map<string, string>();

  /** The reason that the target has given for a slow transaction, until that ends. */
  #slowness: Error | undefined;
  readonly #onSlow: (reason: Error | undefined) => void;
  readonly #onWarning: ErrorReporter | undefined;

  constructor(options: SynchronizeOptions<Row>, { abandon, waiting, onSlow, onWarning }: Background = {}) {
    optionNames('options', options, OPTIONS);
    identifierOption('name', options.name);
    functionOption('from.collect', options.from.collect);
    this.#options = options;
    this.#runtime = options.runtime ?? systemRuntime;
    this.#timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 30_000, { min: 1 });
    this.#valid = validator(options);
    this.#abandon = abandon;
    this.#waiting = waiting;
    this.#onWarning = onWarning;
    this.#onSlow = (reason) => {
      this.#slowness = reason;
      onSlow?.(reason);
    };
    this.#isFiltered = (options.schema ?? options.validate) !== undefined;
    this.#began = this.#runtime.monotonic();
  }

  async run(): Promise<SyncProgress> {
    for (;;) {
      try {
        return await this.#follow();
      } catch (error) {
        if (error instanceof ReloadRefusedError && !crowded.has(this.#options.to)) {
          crowded.add(this.#options.to);
          continue;
        }
        if (error instanceof CopyDiffersError && this.#reloads(error.tables, error.reason)) continue;
        if (!(error instanceof WriteRefusedError && this.#getsPast(error))) throw error;
      }
    }
  }

  /** Asks for a reload, unless it has done so already. The batch then comes again, with a position that names these tables. */
  #reloads(tables: readonly string[], reason: string): boolean {
    const found = tables.filter((id) => !this.#differing.has(id));
    for (const id of found) this.#differing.set(id, reason);
    return found.length > 0;
  }

  /** A table whose change is refused is loaded again, and one whose load is refused waits. Returns false if neither can be done. */
  #getsPast(error: WriteRefusedError): boolean {
    const [batch, { tables, mayReload, reason }] = [this.#batch, error.refusal];
    if (batch === undefined) return false;
    const isChange = batch.log === 'changes' && batch.repairable === true;
    if (isChange && mayReload && !this.#repairs) throw withAdvice(error);
    if (isChange && mayReload && this.#reloads(tables, reason)) return true;
    // A table that has waited is loaded again. An archive would miss the rows that come and go meanwhile.
    const mayWait =
      this.#repairs &&
      (isChange || this.#isMerging) &&
      !crowded.has(this.#options.to) &&
      batch.tables?.some(({ archived }) => archived === true) !== true;
    if (mayWait && this.#waiting?.setAside(error, batch, this.#timeoutMs / 3) === true) return true;
    if (batch.log === 'rows' || this.#isMerging || this.#isLongRound) this.#waiting?.pause();
    return false;
  }

  /** Stores the batches behind the target's position. */
  async #follow(): Promise<SyncProgress> {
    const { name, from, to, onConflict, signal } = this.#options;
    const position = async (): Promise<string | undefined> =>
      this.#parts === undefined
        ? (this.#position = await this.#ask((call) => to.position(name, call)))
        : this.#position;
    // A remote target learns from this answer what it can do.
    const after = await position();
    const { [COMPARE]: compare }: SyncTarget<Row> & Comparable = to;
    const run: LogRun = {
      name,
      position,
      compare:
        compare &&
        ((request) =>
          this.#ask((call) => compare(name, request, call), this.#timeoutMs, request.step === 'cancel')),
      isFiltered: this.#isFiltered,
      isWrapped: isAnyWrapped(from.collect, to.receive, to.receiveWhole),
      mayRepeat: isOverwriting(to),
      setRepairs: (repairs) => (this.#repairs = repairs),
      waiting: this.#waiting,
      ...(to.batchSize !== undefined && { batchSize: to.batchSize }),
      history: () => this.#ask(async (call) => to.history?.(name, call)),
      watch: (connection) => (this.connection = connection),
      ...(to.reloads === true &&
        to.receiveWhole !== undefined && { reloads: crowded.has(to) ? 'whole' : 'tables' }),
      ...(to.states === true && to.receiveWhole !== undefined && { states: true }),
      differing: new Map(this.#differing),
    };
    using collecting = linkSignals(signal, this.#abandon);
    const source = from.collect(after, collecting.signal, run);
    const batches = (async function* () {
      yield* source;
    })();
    try {
      for (let next = await batches.next(); next.done !== true; next = await batches.next()) {
        signal?.throwIfAborted();
        const batch = await this.#validated((this.#batch = next.value));
        const conflicts = await this.#store(batch).catch((error: unknown) => {
          throw this.#withDeadlineAdvice(error, batch);
        });
        for (const conflict of conflicts) await onConflict?.(conflict);
        this.#counts.conflicts += conflicts.length;
        this.#options.onProgress?.(this.#progress());
      }
      if (this.#parts !== undefined)
        throw new OutboxError('SYNC_INTERRUPTED', 'the source ended after a batch with `more`');
      return this.#progress();
    } catch (error) {
      if (error instanceof DeadlineError && this.#reload?.isWaiting === true) crowded.add(to);
      throw error;
    } finally {
      this.#cancel();
      collecting.abort();
      await settleWithin(this.#runtime, CLOSE_GRACE_MS, batches.return());
    }
  }

  async #store(batch: ChangeBatch<Row>): Promise<readonly Conflict<Row>[]> {
    const { name, to } = this.#options;
    const { reload, more = false } = batch;
    const timeoutMs = this.#timeFor(batch);
    this.#isMerging = reload !== undefined || (batch.log === 'rows' && (more || this.#parts !== undefined));
    this.#isLongRound = batch.states !== undefined && this.#parts !== undefined;
    let conflicts: readonly Conflict<Row>[];
    if (reload?.step === 'cancel') {
      this.#cancel();
      return [];
    } else if (reload !== undefined) {
      this.#reload ??= this.#open(timeoutMs);
      conflicts = await this.#reload.add(
        amended(batch, { reload: { ...reload, after: this.#position } }),
        timeoutMs,
      );
      if (more) return conflicts;
      this.#reload = undefined;
    } else if (this.#parts !== undefined || (more && to.receiveWhole !== undefined)) {
      conflicts = await (this.#parts ??= this.#open(timeoutMs)).add(batch, timeoutMs);
      if (!more) this.#parts = undefined;
    } else if (batch.states !== undefined && timeoutMs === this.#timeoutMs)
      conflicts = await this.#receiveRound(batch);
    else conflicts = await this.#ask((call) => to.receive(name, batch, this.#position, call), timeoutMs);
    this.#position = batch.position;
    if (more) return conflicts;
    this.#differing.clear();
    this.#onSlow(undefined);
    this.#waiting?.stored(batch);
    if (batch.log === 'rows') crowded.delete(to);
    return conflicts;
  }

  /** A lone round has the usual deadline, until the target says that it has to merge the round as it merges a load. */
  async #receiveRound(batch: ChangeBatch<Row>): Promise<readonly Conflict<Row>[]> {
    const { name, to } = this.#options;
    const [asked, granted] = [deferred<undefined>(), deferred<RunCall>()];
    const moreTime = (): Promise<RunCall> => {
      asked.resolve(undefined);
      return granted.promise;
    };
    let received: Promise<readonly Conflict<Row>[]> = Promise.resolve([]);
    const conflicts = await this.#ask((call) => {
      const extensible: RunCall = { ...call, [MORE_TIME]: moreTime };
      received = to.receive(name, batch, this.#position, extensible);
      return Promise.race([received, asked.promise]);
    });
    if (conflicts !== undefined) return conflicts;
    return this.#ask((call) => {
      granted.resolve(call);
      return received;
    }, this.#timeoutMs * EMPTYING_FACTOR);
  }

  #open(timeoutMs: number): WholeCall<Row> {
    const { name, to } = this.#options;
    const after = this.#position;
    return new WholeCall(
      this.#runtime,
      this.#abandon,
      async (batches, signal) =>
        (await to.receiveWhole?.(name, batches, after, this.#call(signal, timeoutMs))) ?? [],
    );
  }

  #cancel(): void {
    for (const call of [this.#parts, this.#reload]) call?.cancel();
    [this.#parts, this.#reload] = [undefined, undefined];
    this.#onSlow(undefined);
  }

  async #validated(batch: ChangeBatch<Row>): Promise<ChangeBatch<Row>> {
    const count = unreadText(batch)?.count ?? batch.changes.length;
    const changes = this.#isFiltered ? await this.#valid(batch.changes) : undefined;
    this.#counts.collected += count;
    this.#counts.received += changes?.length ?? count;
    if (changes === undefined) return batch;
    // A copy that lacks refused rows differs from its source on purpose.
    const isExempt = batch.repairable === true && batch.log !== 'rows' && (batch.outdated ?? []).length === 0;
    return { ...batch, changes, ...(isExempt && { repairable: false }) };
  }

  #ask<T>(
    work: (call: TargetCall) => Promise<T>,
    timeoutMs = this.#timeoutMs,
    isCleanUp = false,
  ): Promise<T> {
    const limits = { timeoutMs, what: 'a call of the target', signal: isCleanUp ? undefined : this.#abandon };
    return withDeadline(this.#runtime, limits, (signal) => work(this.#call(signal, timeoutMs)));
  }

  #call(signal: AbortSignal, timeoutMs: number): RunCall {
    return { signal, timeoutMs, [ON_SLOW]: this.#onSlow, [ON_WARNING]: this.#onWarning };
  }

  /** The same batch comes again after a deadline, so the error has to say how to get past it. */
  #withDeadlineAdvice(error: unknown, batch: ChangeBatch<Row>): unknown {
    const deadlines = [this.#timeFor(batch), ...(batch.states ? [this.#timeoutMs * EMPTYING_FACTOR] : [])];
    if (!(error instanceof DeadlineError) || !deadlines.includes(error.timeoutMs)) return error;
    const advice =
      'if the target works but needs longer for one batch, raise timeoutMs (--timeout-ms of the command)';
    const reason = this.#slowness === undefined ? '' : `. ${this.#slowness.message}`;
    return new DeadlineError(error.timeoutMs, 'a call of the target', advice + reason);
  }

  #timeFor({ reset, truncated = [], reload, log, more, states }: ChangeBatch<Row>): number {
    const endsLoad = log === 'rows' && more !== true && this.#parts !== undefined;
    const isStaged =
      states !== undefined && (states.whole.length > 0 || more === true || this.#parts !== undefined);
    const isLarge = reset === true || truncated.length > 0 || reload !== undefined || endsLoad || isStaged;
    return this.#timeoutMs * (isLarge ? EMPTYING_FACTOR : 1);
  }

  #progress(): SyncProgress {
    const { collected, received, conflicts } = this.#counts;
    const perSecond = (1_000 * collected) / Math.max(1, this.#runtime.monotonic() - this.#began);
    return { collected, quarantined: collected - received, received, conflicts, perSecond };
  }
}
