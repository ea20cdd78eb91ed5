/** The coordinator: it checks the calls of users, and joins the store, the worker and the waiters. */
import { createHash } from 'node:crypto';
import {
  choiceOption,
  describeValue,
  drainOption,
  errorReporter,
  identifierOption,
  integerOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  randomId,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import {
  databaseOption,
  type Dialect,
  pruneInBatches,
  type PruneOptions,
  type SqlDatabase,
  type SqlTransaction,
  transactionOption,
} from '@quorate/sql';
import type {
  BeginOptions,
  BeginResult,
  Coordinator,
  CoordinatorOptions,
  ListFilter,
  MessageOptions,
  WaitOptions,
} from './contract.js';
import { graphOf, rerunRecord } from './core/rerun.js';
import { initialSaga, isSagaOver, type SagaOrder, type SagaRecord } from './core/saga.js';
import { initialRecord } from './core/tcc.js';
import type { AnyDefinition, InputOf, Outcome, OutcomeOf } from './definition.js';
import { CoordinatorClosedError, SagaConflictError, SagaNotFoundError, TccSagaError } from './errors.js';
import { tccSagaEvents } from './events.js';
import { Failures } from './failures.js';
import { endOf, type Instance, instanceOf } from './instance.js';
import { encodeJson } from './values.js';
import type { SagaMessage } from './mail.js';
import { MemoryStore } from './memory-store.js';
import { PortableStore } from './portable-store.js';
import { PostgresStore } from './postgres-store.js';
import { type BeginRow, type ClaimedInstance, MAX_MS, type Store } from './store.js';
import { Waiters } from './waiters.js';
import { Worker } from './worker.js';

/**
 * Makes a coordinator of sagas and TCC transactions over an SQL database. Several on several machines share the work.
 * @throws InvalidOptionError naming the option that cannot be honoured
 */
export function createCoordinator(options: CoordinatorOptions): Coordinator {
  return new TccCoordinator(options);
}

class TccCoordinator implements Coordinator {
  readonly owner: string;
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #definitions = new Map<string, AnyDefinition>();
  readonly #leaseMs: number;
  readonly #waiters: Waiters;
  readonly #worker: Worker;
  readonly #failures: Failures;
  #closing: Promise<void> | undefined;

  constructor(options: CoordinatorOptions) {
    optionNames('options', options, {
      db: true,
      definitions: true,
      runtime: true,
      owner: true,
      leaseMs: true,
      pollMs: true,
      concurrency: true,
      stuckAfter: true,
      hooksPerCommit: true,
      onError: true,
      logger: true,
    });
    this.#runtime = options.runtime ?? systemRuntime;
    this.owner = identifierOption('owner', options.owner ?? `coordinator-${randomId(this.#runtime)}`);
    this.#leaseMs = numberOption('leaseMs', options.leaseMs ?? 15_000, { min: 100, max: 86_400_000 });
    const pollMs = numberOption('pollMs', options.pollMs ?? 1000, { min: 10, max: 3_600_000 });
    for (const definition of options.definitions ?? []) this.register(definition);
    this.#failures = new Failures(this.owner, errorReporter(this.#runtime, options));
    this.#store = storeOf(
      options.db,
      integerOption('hooksPerCommit', options.hooksPerCommit ?? 1, { min: 1, max: 256 }),
    );
    this.#waiters = new Waiters(this.#runtime, pollMs, (ids) => this.#findEnded(ids));
    this.#worker = new Worker({
      store: this.#store,
      runtime: this.#runtime,
      failures: this.#failures,
      owner: this.owner,
      leaseMs: this.#leaseMs,
      pollMs,
      concurrency: integerOption('concurrency', options.concurrency ?? 64, { min: 1, max: 10_000 }),
      stuckAfter: integerOption('stuckAfter', options.stuckAfter ?? 10, { min: 1 }),
      definitions: () => [...this.#definitions.values()],
      definitionOf: (name, version) => this.#definitions.get(keyOf({ name, version })),
      onEnded: (outcome) => {
        this.#waiters.notify(outcome);
      },
    });
  }

  start(): void {
    this.#refuseWhenClosed('start');
    this.#worker.start();
  }

  register<Definition extends AnyDefinition>(definition: Definition): Definition {
    const key = keyOf(definition);
    if ('steps' in definition && definition.steps.length === 0)
      throw new InvalidOptionError('definitions', key, 'of at least one step');
    if (this.#definitions.has(key)) {
      throw new InvalidOptionError('definitions', key, 'of different names or versions');
    }
    this.#definitions.set(key, definition);
    return definition;
  }

  async begin<Definition extends AnyDefinition>(
    definition: Definition,
    options: BeginOptions<InputOf<Definition>>,
  ): Promise<BeginResult> {
    this.#refuseWhenClosed('begin');
    if (this.#definitions.get(keyOf(definition)) !== definition) {
      throw new InvalidOptionError('definition', keyOf(definition), 'registered at this coordinator');
    }
    optionNames('options', options, { input: true, id: true, dedupeKey: true, delayMs: true, tx: true });
    const delayMs = numberOption('delayMs', options.delayMs ?? 0, { max: MAX_MS });
    const { tx, dedupeKey } = options;
    if (tx !== undefined) transactionOption('tx', tx, ...this.#store.dialects);
    const row: Omit<BeginRow, 'lease'> = {
      id: options.id === undefined ? randomId(this.#runtime) : identifierOption('id', options.id),
      definition: definition.name,
      version: definition.version,
      input: encodeJson('input', options.input),
      ...('steps' in definition
        ? { record: initialSaga(definition.steps), shape: definition.shape }
        : { record: initialRecord(definition.branchNames), shape: '' }),
      dedupeKey: dedupeKey === undefined ? undefined : identifierOption('dedupeKey', dedupeKey),
      deadlineMs: definition.deadlineMs,
      delayMs,
      deferred: tx !== undefined || delayMs > 0,
    };
    for (;;) {
      const created = tx === undefined ? await this.#insert(row) : await this.#enlist(row, tx);
      if (created) return { id: row.id, created };
      const existing = await this.#store.findBegun(tx, row);
      // Undefined when the one that stood in the way was pruned between the two statements.
      if (existing === undefined) continue;
      if (existing.definition === row.definition) return { id: existing.id, created };
      throw new SagaConflictError(row.id, row.definition, existing.definition);
    }
  }

  async status(id: string): Promise<Instance | undefined> {
    const [found] = await this.#store.find({ ids: [identifierOption('id', id)], limit: 1 });
    return found === undefined ? undefined : instanceOf(found);
  }

  async list(filter: ListFilter = {}): Promise<Instance[]> {
    optionNames('filter', filter, {
      definition: true,
      statuses: true,
      dedupeKey: true,
      olderThanMs: true,
      unfinished: true,
      text: true,
      limit: true,
    });
    const limit = integerOption('limit', filter.limit ?? 100, { min: 1, max: 100_000 });
    if (filter.olderThanMs !== undefined) numberOption('olderThanMs', filter.olderThanMs);
    return (await this.#store.find({ ...filter, limit })).map(instanceOf);
  }

  async wait<Definition extends AnyDefinition = AnyDefinition>(
    id: string,
    options: WaitOptions = {},
  ): Promise<OutcomeOf<Definition>> {
    identifierOption('id', id);
    if (options.timeoutMs !== undefined) numberOption('timeoutMs', options.timeoutMs);
    this.#refuseWhenClosed('wait');
    options.signal?.throwIfAborted();
    // Registered before the look, so that an end in between is not missed.
    const outcome = this.#waiters.wait(id, options);
    if (!this.#worker.holds(id)) void this.#look(id);
    return outcome as Promise<OutcomeOf<Definition>>;
  }

  async signal(id: string, name: string, payload?: unknown, options?: MessageOptions): Promise<void> {
    identifierOption('name', name);
    // A signal without a payload is one with null.
    encodeJson('payload', payload ?? null);
    await this.#post(id, { signal: { name, payload: payload ?? null } }, options);
  }

  cancel(id: string, options?: MessageOptions): Promise<void> {
    return this.#order(id, { type: 'cancel' }, options);
  }

  retry(id: string, options?: MessageOptions): Promise<void> {
    return this.#order(id, { type: 'retry' }, options);
  }

  skip(id: string, step: string, options?: MessageOptions): Promise<void> {
    return this.#order(id, { type: 'skip', step: identifierOption('step', step) }, options);
  }

  async rerun(id: string, step: string, options: Pick<MessageOptions, 'by'> = {}): Promise<BeginResult> {
    this.#refuseWhenClosed('rerun');
    const { by } = optionNames('options', options, { by: true });
    const [ended] = await this.#store.find({ ids: [identifierOption('id', id)], limit: 1 });
    if (ended === undefined) throw new SagaNotFoundError(id);
    const { definition, version, shape, record, createdMs, deadlineMs = Infinity } = ended;
    if (!isSagaOver(record.status))
      throw new TccSagaError(
        'SAGA_NOT_ENDED',
        `${describeValue(id)} is ${record.status}, and only a completed or compensated saga can be rerun; use retry, skip or cancel while it is under way`,
      );
    const rerun = {
      of: id,
      from: choiceOption('step', step, [...graphOf(shape).keys()]),
      ...(by !== undefined && { by: identifierOption('by', by) }),
    };
    const row = {
      id: createHash('sha256').update(`rerun ${id}`).digest('hex').slice(0, 32),
      definition,
      version,
      shape,
      input: JSON.stringify(ended.input),
      record: rerunRecord(shape, record as SagaRecord, rerun),
      dedupeKey: undefined,
      deadlineMs: Math.min(deadlineMs - createdMs, MAX_MS),
      delayMs: 0,
      deferred: false,
    };
    return { id: row.id, created: await this.#insert(row) };
  }

  wake(): void {
    this.#worker.wake();
  }

  async prune(options: PruneOptions): Promise<number> {
    return pruneInBatches(options, (olderThanMs, batchSize) => this.#store.prune(olderThanMs, batchSize));
  }

  async close(options: { readonly drainMs?: number } = {}): Promise<void> {
    const drainMs = drainOption(options.drainMs);
    this.#closing ??= this.#worker.close(drainMs).finally(() => {
      this.#waiters.close();
    });
    await this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #order(id: string, order: SagaOrder, options?: MessageOptions): Promise<void> {
    return this.#post(id, { order }, options);
  }

  async #post(id: string, content: Omit<SagaMessage, 'atMs'>, options: MessageOptions = {}): Promise<void> {
    const { by, tx } = optionNames('options', options, { by: true, tx: true });
    if (tx !== undefined) transactionOption('tx', tx, ...this.#store.dialects);
    if (by !== undefined) identifierOption('by', by);
    const message = { atMs: this.#runtime.now(), ...(by !== undefined && { by }), ...content };
    const posted = await this.#store.post(tx, identifierOption('id', id), JSON.stringify(message));
    if (!posted) throw new SagaNotFoundError(id);
    if (tx === undefined) void this.#worker.deliver(id);
    else this.#worker.expect();
  }

  #refuseWhenClosed(what: string): void {
    if (this.#closing !== undefined) throw new CoordinatorClosedError(what);
  }

  async #insert(row: Omit<BeginRow, 'lease'>): Promise<boolean> {
    const sentAt = this.#runtime.monotonic();
    const startsHere =
      row.delayMs === 0 && this.#definitions.has(keyOf({ name: row.definition, version: row.version }));
    const lease =
      startsHere && this.#worker.reserve() ? { owner: this.owner, leaseMs: this.#leaseMs } : undefined;
    let nowMs: number | undefined;
    try {
      nowMs = await this.#store.begin({ ...row, lease });
      if (nowMs !== undefined) this.#begun(row);
      return nowMs !== undefined;
    } finally {
      const claimed = nowMs === undefined ? undefined : claimedBy(row, nowMs);
      if (lease !== undefined) await this.#worker.unreserve(claimed, sentAt);
      else if (claimed !== undefined && startsHere) this.wake();
    }
  }

  async #enlist(row: Omit<BeginRow, 'lease'>, tx: SqlTransaction<Dialect>): Promise<boolean> {
    const created = (await this.#store.beginIn(tx, { ...row, lease: undefined })) !== undefined;
    if (created) {
      this.#begun(row);
      this.#worker.expect();
    }
    return created;
  }

  #begun(row: Omit<BeginRow, 'lease'>): void {
    if (!tccSagaEvents.step.active) return;
    tccSagaEvents.step.publish({ point: 'begun', id: row.id, definition: row.definition, owner: this.owner });
  }

  /** Looks once when a wait begins. */
  async #look(id: string): Promise<void> {
    try {
      const [found] = await this.#store.find({ ids: [id], limit: 1 });
      if (found === undefined) this.#waiters.fail(id, new SagaNotFoundError(id));
      else if (found.endedMs !== undefined) this.#waiters.notify(endOf(found));
      else this.wake();
    } catch (error) {
      this.#waiters.fail(id, error);
    }
  }

  async #findEnded(ids: readonly string[]): Promise<readonly Outcome[]> {
    try {
      const found = await this.#store.find({ ids, limit: ids.length });
      return found.filter((one) => one.endedMs !== undefined).map(endOf);
    } catch (error) {
      // Waiters have their own deadlines; the next poll may do better.
      this.#failures.error('wait', error);
      return [];
    }
  }
}

function storeOf(db: SqlDatabase<Dialect> | MemoryStore, hooksPerCommit: number): Store {
  if (db instanceof MemoryStore) return db;
  const { dialect } = databaseOption('db', db, 'postgres', 'mysql', 'sqlite');
  return dialect === 'postgres'
    ? new PostgresStore(databaseOption('db', db, 'postgres'), hooksPerCommit)
    : new PortableStore(db, hooksPerCommit);
}

function keyOf(definition: Pick<AnyDefinition, 'name' | 'version'>): string {
  return `${definition.name} version ${String(definition.version)}`;
}

/** An instance that was inserted with its first claim made. */
function claimedBy(row: Omit<BeginRow, 'lease'>, nowMs: number): ClaimedInstance {
  const { id, definition, version, shape, record } = row;
  const input = JSON.parse(row.input) as unknown;
  const claim = { fence: 1, attempts: 1, nowMs, remainingMs: row.deadlineMs, mail: '', mailCount: 0 };
  return { id, definition, version, shape, record, input, ...claim };
}
