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
import { OutboxError } from '@quorate/outbox-and-event-sync';
import {
  abortable,
  deadline,
  type Deadline,
  functionOption,
  type HealthSource,
  identifierOption,
  linkSignals,
  numberOption,
  onAbort,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { CLOSE_GRACE_MS, settleWithin, withDeadline } from '@quorate/runtime/internal';
import type { ChangeBatch, Conflict, SyncRun, SyncSource, SyncTarget, TargetCall } from './contract.js';
import { type ValidationOptions, validator } from './validation.js';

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
  /** Names the run: one with the same name goes on where the last ended. One name per source. 1 to 255 bytes. */
  readonly name: string;
  readonly from: SyncSource<Row>;
  readonly to: SyncTarget<Row>;
  /** Called after the batch is stored, so a crash can lose the report. An old change that comes again is a conflict, too. */
  readonly onConflict?: (conflict: Conflict<Row>) => unknown;
  /** Called after each batch. A source that waits for changes may send empty ones. */
  readonly onProgress?: (progress: SyncProgress) => void;
  /**
   * The milliseconds that the target has for a batch; twenty times as many for one that empties it. Then the call is abandoned,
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
 * source or target, and with the signal's reason; call it again to go on after the last batch that was stored, or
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

/** One call of {@link synchronize}. */
export class Run<Row> {
  /** The source's connection, if it has one. */
  connection: HealthSource | undefined;
  readonly #options: SynchronizeOptions<Row>;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #valid: ReturnType<typeof validator<Row>>;
  readonly #abandon: AbortSignal | undefined;
  readonly #began: number;
  readonly #counts = { collected: 0, received: 0, conflicts: 0 };
  #position: string | undefined;
  /** The target has an open transaction, which is ahead of its saved position. */
  #isOpen = false;

  /** `abandon` also ends the batch under way. */
  constructor(options: SynchronizeOptions<Row>, abandon?: AbortSignal) {
    optionNames('options', options, OPTIONS);
    identifierOption('name', options.name);
    functionOption('from.collect', options.from.collect);
    this.#options = options;
    this.#runtime = options.runtime ?? systemRuntime;
    this.#timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 30_000, { min: 1 });
    this.#valid = validator(options);
    this.#abandon = abandon;
    this.#began = this.#runtime.monotonic();
  }

  async run(): Promise<SyncProgress> {
    const { name, from, to, onConflict, signal } = this.#options;
    const run: SyncRun = {
      position: async () =>
        this.#isOpen ? this.#position : (this.#position = await this.#ask((call) => to.position(name, call))),
      history: () => this.#ask(async (call) => to.history?.(name, call)),
      watch: (connection) => (this.connection = connection),
    };
    using collecting = linkSignals(signal, this.#abandon);
    const source = from.collect(await run.position(), collecting.signal, run);
    const batches = (async function* () {
      yield* source;
    })();
    try {
      for (let next = await batches.next(); next.done !== true; next = await batches.next()) {
        signal?.throwIfAborted();
        const { receiveWhole } = to;
        const conflicts = await (next.value.more === true && receiveWhole !== undefined
          ? this.#storeWhole(next.value, batches, receiveWhole.bind(to))
          : this.#store(next.value));
        for (const conflict of conflicts) await onConflict?.(conflict);
        this.#counts.conflicts += conflicts.length;
        this.#options.onProgress?.(this.#progress());
      }
      return this.#progress();
    } finally {
      collecting.abort();
      await settleWithin(this.#runtime, CLOSE_GRACE_MS, batches.return());
    }
  }

  async #store(collected: ChangeBatch<Row>): Promise<readonly Conflict<Row>[]> {
    const { name, to } = this.#options;
    const batch = await this.#validated(collected);
    const conflicts = await this.#ask(
      (call) => to.receive(name, batch, this.#position, call),
      this.#timeFor(batch),
    );
    this.#position = batch.position;
    return conflicts;
  }

  /** Stores batches up to one without `more` in one call. The deadline runs only while the target has a batch. */
  async #storeWhole(
    first: ChangeBatch<Row>,
    batches: AsyncIterator<ChangeBatch<Row>, void>,
    receiveWhole: NonNullable<SyncTarget<Row>['receiveWhole']>,
  ): Promise<readonly Conflict<Row>[]> {
    const { name, signal, onProgress } = this.#options;
    using ended = linkSignals(this.#abandon);
    let limit: Deadline | undefined;
    const allow = (timeoutMs: number): void => {
      limit?.[Symbol.dispose]();
      const started = (limit = deadline(this.#runtime, timeoutMs, { what: 'a call of the target' }));
      onAbort(started.signal, () => ended.abort(started.signal.reason));
    };
    async function* parts(run: Run<Row>): AsyncGenerator<ChangeBatch<Row>> {
      for (let collected = first; ;) {
        limit?.[Symbol.dispose]();
        const batch = await run.#validated(collected);
        ended.signal.throwIfAborted();
        allow(run.#timeFor(batch));
        yield batch;
        run.#position = batch.position;
        if (batch.more !== true) return;
        limit?.[Symbol.dispose]();
        onProgress?.(run.#progress());
        const next = await batches.next();
        signal?.throwIfAborted();
        if (next.done === true)
          throw new OutboxError('SYNC_INTERRUPTED', 'the source ended after a batch with `more`');
        collected = next.value;
      }
    }
    this.#isOpen = true;
    allow(this.#timeoutMs);
    try {
      const call = { signal: ended.signal, timeoutMs: this.#timeFor(first) };
      return await abortable(receiveWhole(name, parts(this), this.#position, call), ended.signal);
    } finally {
      this.#isOpen = false;
      limit?.[Symbol.dispose]();
      ended.abort();
    }
  }

  async #validated(batch: ChangeBatch<Row>): Promise<ChangeBatch<Row>> {
    const changes = await this.#valid(batch.changes);
    this.#counts.collected += batch.changes.length;
    this.#counts.received += changes.length;
    return { ...batch, changes };
  }

  #ask<T>(work: (call: TargetCall) => Promise<T>, timeoutMs = this.#timeoutMs): Promise<T> {
    const limits = { timeoutMs, what: 'a call of the target', signal: this.#abandon };
    return withDeadline(this.#runtime, limits, (signal) => work({ signal, timeoutMs }));
  }

  #timeFor({ reset, truncated = [] }: ChangeBatch<Row>): number {
    return this.#timeoutMs * (reset === true || truncated.length > 0 ? EMPTYING_FACTOR : 1);
  }

  #progress(): SyncProgress {
    const { collected, received, conflicts } = this.#counts;
    const perSecond = (1_000 * collected) / Math.max(1, this.#runtime.monotonic() - this.#began);
    return { collected, quarantined: collected - received, received, conflicts, perSecond };
  }
}
