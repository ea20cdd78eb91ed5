import {
  errorCode,
  errorReporter,
  functionOption,
  type Health,
  type HealthSource,
  onAbort,
  optionNames,
  QuorateError,
  systemRuntime,
} from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  drainOption,
  settleWithin,
  startLoop,
  type Turn,
  withDeadline,
  worstHealth,
} from '@quorate/runtime/internal';
import {
  type PgChangeBatch,
  pgChanges,
  type PgChangesHealth,
  type PgChangesOptions,
  type PgChangeStream,
} from '@quorate/sql/pg-changes';

/** A copy that is fed from PostgreSQL: a cache, a search index, another database. */
export interface PostgresTarget {
  /**
   * Whether it has a complete copy. If not, because it is new or lost its data, it gets one.
   */
  hasCopy(): Promise<boolean>;
  /**
   * The `checkpoint` of the last batch that it applied, stored atomically with the changes; undefined if it has none. Asked
   * instead of `hasCopy`. With it no change comes twice, and a target or server that went back in time is always noticed.
   * `apply` then also gets an empty batch every ten seconds, and should reject if its checkpoint is no longer the last one.
   */
  checkpoint?(): Promise<string | undefined>;
  /**
   * Applies changes, and resolves when they are as safe as the target can make them. The last changes may come again after a
   * crash, in the same order: set rows by their keys rather than add to them. A batch with `snapshot` belongs to a copy,
   * which begins with `first`, ends with a `position`, and replaces everything that the target had.
   *
   * `signal` aborts after `timeoutMs`. The batch then comes again, so this call must not write any more.
   */
  apply(batch: Omit<PgChangeBatch, 'acknowledge'>, signal?: AbortSignal): Promise<void>;
  /**
   * Says that `apply` handles the `outdated`, `reload` and `tables` of batches. Then a table that has changed is loaded alone,
   * while the others go on. Needs `checkpoint`.
   */
  readonly reloads?: boolean;
  /** Replaces the parsers of the option `types`, for a target that stores text and must not lose digits. */
  parsers?(types: NonNullable<PgChangesOptions['types']>): NonNullable<PgChangesOptions['types']>;
}

/** Options of {@link followPostgres}: those of `pgChanges`, and the target. `timeoutMs` also limits each call of the target. */
export interface FollowPostgresOptions extends Omit<
  PgChangesOptions,
  'snapshot' | 'checkpoint' | 'restorable' | 'reloadTables'
> {
  readonly target: PostgresTarget;
}

/** A running {@link followPostgres}. Settles when it has ended. */
export interface Following extends Promise<void>, HealthSource {
  /** Its condition. While it reads, that includes the state of each table, and the lag. */
  health(): Health & Partial<Pick<PgChangesHealth, 'tables' | 'lagMs'>>;
  /** Gives the batch in progress `drainMs` milliseconds (default 5_000), and ends. Rejects only for invalid options. */
  close(options?: { readonly drainMs?: number }): Promise<void>;
}

/** The stream and the target have deadlines of their own, and a follower may stand by for ever. */
const NO_DEADLINE_MS = 2 ** 31 - 1;
/** The end of a copy removes the rows that it does not have, and so does a TRUNCATE. */
const REMOVING_FACTOR = 20;

/**
 * Keeps a copy of PostgreSQL tables up to date: first all rows, then every committed change, without a gap. Runs until its
 * `signal` aborts or it is closed, and then resolves.
 *
 * The server hears that a change is done only after the target has it, so no crash of either side loses one. If the target
 * fails, it is tried again. If the server has deleted log that was still needed, the target has lost its data, or tables have
 * changed in a way that the log does not show, the copy is made again, while the target may go on answering from the old one. A
 * target with `reloads` then gets only the tables that have changed.
 * @throws PgChangesError if somebody has to change the server's settings, or the server is another one; the message says how
 */
export function followPostgres({ target, signal, ...options }: FollowPostgresOptions): Following {
  const { slot, runtime = systemRuntime } = options;
  const ended: PromiseWithResolvers<void> = Promise.withResolvers();
  let follower: PostgresFollower | undefined;
  let reading: Promise<void> | undefined;
  let refusal: { readonly error: unknown } | undefined;
  let closed: Promise<void> | undefined;

  const loop = startLoop({
    runtime,
    what: `following slot ${slot}`,
    turnTimeoutMs: NO_DEADLINE_MS,
    report: (error, what) => follower?.report(error, what),
    async turn(turn) {
      try {
        follower ??= new PostgresFollower(target, options);
        await (reading = follower.follow(turn));
      } catch (error) {
        if (turn.stopping.aborted || follower?.canRecoverFrom(error) === true) throw error;
        refusal = { error };
        void close({ drainMs: 0 });
      }
      return Infinity;
    },
  });
  const close: Following['close'] = ({ drainMs } = {}) =>
    (closed ??= loop.stop(drainOption(drainMs)).then(async () => {
      await settleWithin(runtime, CLOSE_GRACE_MS, reading);
      if (refusal === undefined) ended.resolve();
      else ended.reject(refusal.error);
    }));
  const ignore = onAbort(signal, () => void close());
  return Object.assign(ended.promise.finally(ignore), {
    close: async (given: Parameters<Following['close']>[0] = {}) =>
      close(optionNames('options', given, { drainMs: true })),
    health() {
      const stream = follower?.stream?.health();
      return { ...stream, ...worstHealth(loop.health(), stream) };
    },
  });
}

/** Feeds a target from one stream after the other. */
class PostgresFollower {
  readonly report: ReturnType<typeof errorReporter>;
  stream: PgChangeStream | undefined;
  readonly #target: PostgresTarget;
  readonly #options: Omit<FollowPostgresOptions, 'target' | 'signal'>;
  /** Stands in for the checkpoint of a target that keeps none, for as long as this process lives. */
  #remembered: string | undefined;
  #hadCopy = false;
  #targetError: unknown;

  constructor(target: PostgresTarget, options: Omit<FollowPostgresOptions, 'target' | 'signal'>) {
    functionOption('target.hasCopy', (target as Partial<PostgresTarget> | undefined)?.hasCopy);
    functionOption('target.apply', (target as Partial<PostgresTarget>).apply);
    const types = options.types && target.parsers?.(options.types);
    this.#target = target;
    this.#options = { ...options, ...(types && { types }) };
    this.report = errorReporter(options.runtime ?? systemRuntime, options);
  }

  /** Whether another try may succeed: the target failed, or the slot was given up. */
  canRecoverFrom(error: unknown): boolean {
    return error === this.#targetError || errorCode(error) === 'SLOT_LOST';
  }

  async follow({ signal, stopping, progress }: Turn): Promise<void> {
    const target = this.#target;
    const checkpoint = (): Promise<string> => this.#call(stopping, 1, () => this.#checkpoint());
    const restorable = target.checkpoint !== undefined;
    const reloadTables = restorable && target.reloads === true;
    // The target has a deadline of its own, so it is never overdue.
    this.stream = pgChanges({
      overdueMs: Infinity,
      ...this.#options,
      signal: stopping,
      checkpoint,
      restorable,
      reloadTables,
    });
    /** The tables of the last batch. The rows of one that leaves are removed. */
    let known: string | undefined;
    try {
      for await (const batch of this.stream) {
        const { changes, snapshot, first, position } = batch;
        const tables = batch.tables?.map(({ schema, name }) => `${schema}.${name}`).join() ?? known;
        const isIdle = changes.length === 0 && first && !snapshot;
        const removes = snapshot
          ? first || position !== undefined
          : batch.reload?.step === 'end' ||
            (known !== undefined && tables !== known) ||
            changes.some(({ kind }) => kind === 'truncate');
        known = tables;
        await this.#call(signal, removes ? REMOVING_FACTOR : 1, (limit) =>
          isIdle && target.checkpoint === undefined ? this.#checkCopy() : target.apply(batch, limit),
        );
        if (snapshot || position !== undefined) this.#remembered = batch.checkpoint;
        batch.acknowledge();
        progress();
      }
    } finally {
      this.stream = undefined;
    }
  }

  /** Empty if the target has no copy; a bare position if nothing more is known than that it has one. */
  async #checkpoint(): Promise<string> {
    if (this.#target.checkpoint !== undefined) return (await this.#target.checkpoint()) ?? '';
    this.#hadCopy = await this.#target.hasCopy();
    return this.#hadCopy ? (this.#remembered ?? '0') : '';
  }

  async #checkCopy(): Promise<void> {
    const hadCopy = this.#hadCopy;
    this.#hadCopy = await this.#target.hasCopy();
    if (hadCopy && !this.#hadCopy)
      throw new QuorateError('COPY_LOST', 'the target has lost its copy, and gets a new one');
  }

  async #call<T>(signal: AbortSignal, factor: number, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { runtime = systemRuntime, timeoutMs = 30_000 } = this.#options;
    try {
      return await withDeadline(
        runtime,
        { timeoutMs: factor * timeoutMs, signal, what: 'a call of the target' },
        work,
      );
    } catch (error) {
      this.#targetError = error;
      throw error;
    }
  }
}
