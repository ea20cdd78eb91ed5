/** The coordinator: it checks the calls of users, and joins the store, the worker and the waiters. */
import {
  type DrainOptions,
  type DrainResult,
  errorReporter,
  functionOption,
  type Health,
  identifierOption,
  integerOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  type QueueStatus,
  randomId,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import {
  drainOption,
  limitedDrain,
  localConcurrencyOption,
  reportUnknownOptions,
  sleepAfterOption,
} from '@quorate/runtime/internal';
import type { Dialect, PruneOptions, SqlTransaction } from '@quorate/sql';
import { pruneInBatches } from '@quorate/sql/internal';
import type {
  BeginOptions,
  BeginResult,
  Coordinator,
  CoordinatorOptions,
  EraseChoice,
  ErasedInstances,
  ForceEndOptions,
  ListFilter,
  MessageOptions,
  SagaHandle,
  SessionCoordinatorOptions,
  SignalOptions,
  WaitOptions,
} from './contract.js';
import { eraseInstances } from './client/erasure.js';
import { withReusableId } from './rows/incarnation.js';
import { beginOnce, insert, type InsertHost } from './client/inserts.js';
import { LATER, laterBegins } from './client/later-begins.js';
import { listInstances } from './client/listing.js';
import { type RowMaker, rowMaker } from './client/row-maker.js';
import { rerunRow } from './client/rerun-row.js';
import { forceEnd, postMessage, signalKey } from './messages/messages.js';
import { MailWatch } from './worker/mail-watch.js';
import { nextDueMs } from './worker/next-due.js';
import { Notifications } from './messages/notifications.js';
import { OBSERVERS, Observers } from './client/observers.js';
import { BEGIN_OPTIONS, COORDINATOR_OPTIONS } from './client/option-names.js';
import { pruner } from './client/pruning.js';
import type { SagaOrder } from '../core/saga.js';
import type { AnyDefinition, InputOf, Outcome, OutcomeOf } from '../definition/definition.js';
import { CoordinatorClosedError, SagaConflictError, SagaNotFoundError } from '../errors.js';
import { tccSagaEvents } from '../events.js';
import { PoolQueue } from './host/pool-queue.js';
import { Failures } from './host/failures.js';
import { heldCopy, keyOf } from './client/held-definitions.js';
import { isFunctionSaga } from '../function/define.js';
import type { Task } from '../function/task.js';
import { type Instance, instanceOf } from '../operations/instance.js';
import { scopeOption } from '../participant/caller.js';
import { offerSurvey } from '../operations/survey-sagas.js';
import { type StoredMessage, storedSignal } from '../stores/mail.js';
import { checkSignal, checkSkip } from './messages/message-checks.js';
import type { Session } from '../saga-database.js';
import { type Backend, backendOf, defaultTimeoutMs } from './backend.js';
import { withSteps } from '../stores/pages.js';
import { type BeginRow, type Store, type StoredInstance, type StoreOptions } from '../stores/store.js';
import { RateLimits } from './host/rate-limits.js';
import { STOP_CLAIMING } from './client/stop-claiming.js';
import { TASK_QUEUES, TaskQueues } from './client/task-queues.js';
import { Waiters } from './client/waiters.js';
import { Worker } from './worker/worker.js';

/**
 * Makes a coordinator of sagas and TCC transactions over an SQL database or MongoDB. Several on several machines share the work.
 * Its calls take a transaction on SQL, and a session on MongoDB.
 * @throws InvalidOptionError naming the option that cannot be honoured
 */
export function createCoordinator(
  // One signature without type parameters, so that TypeScript lets a definition's steps refer to their own coordinator.
  options: CoordinatorOptions | SessionCoordinatorOptions,
): Coordinator<SqlTransaction<Dialect> | Session> {
  return new TccCoordinator(options);
}

class TccCoordinator implements Coordinator {
  readonly owner: string;
  readonly [OBSERVERS]: Observers;
  readonly [TASK_QUEUES]: TaskQueues;
  readonly #backend: Backend;
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #definitions = new Map<string, AnyDefinition>();
  /** The newest version of each definition, by name. */
  readonly #newest = new Map<string, AnyDefinition>();
  readonly [LATER] = laterBegins(
    this,
    this.#definitions,
    () => this.#headers(),
    () => this.#store,
  );
  readonly #leaseMs: number;
  readonly #rowOf: RowMaker;
  readonly #headers: () => unknown;
  readonly #scope: ReturnType<typeof scopeOption>;
  readonly #waiters: Waiters;
  readonly #notifications: Notifications;
  readonly #mailWatch: MailWatch;
  readonly #worker: Worker;
  readonly #inserts: InsertHost;
  readonly #rateLimits: RateLimits;
  /** Drops the connections of the worker and the waiters when `close` runs out of time. */
  readonly #abandon = new AbortController();
  #closing: Promise<void> | undefined;

  constructor(options: CoordinatorOptions | SessionCoordinatorOptions) {
    optionNames('options', options, COORDINATOR_OPTIONS);
    this.#runtime = options.runtime ?? systemRuntime;
    this.owner = identifierOption('owner', options.owner ?? `coordinator-${randomId(this.#runtime)}`);
    this.#leaseMs = numberOption('leaseMs', options.leaseMs ?? 15_000, { min: 100, max: 86_400_000 });
    this.#headers = functionOption('headers', options.headers ?? (() => undefined));
    const pollMs = numberOption('pollMs', options.pollMs ?? 1000, { min: 10, max: 3_600_000 });
    for (const definition of options.definitions ?? []) this.register(definition);
    const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? defaultTimeoutMs(options.db), {
      min: 1,
      max: 86_400_000,
    });
    const limits: StoreOptions = {
      runtime: this.#runtime,
      hooksPerCommit: integerOption('hooksPerCommit', options.hooksPerCommit ?? 1, { min: 1, max: 256 }),
      timeoutMs,
      idleTimeoutMs: Math.max(this.#leaseMs, 1_000),
      readsLongMail: true,
    };
    const backend = (this.#backend = backendOf(options.db, limits));
    this.#scope = scopeOption(options, this.owner, this.#runtime);
    this.#rowOf = rowMaker(this.#runtime, this.#headers, {
      paged: options.pagedSteps !== false,
      ...this.#scope,
    });
    // The calls of users go on working after `close`.
    this.#store = backend.store();
    offerSurvey(this, this.#runtime, backend.survey);
    const report = errorReporter(this.#runtime, options);
    this.#rateLimits = new RateLimits(
      backend.buckets?.(this.#abandon.signal),
      this.#runtime,
      this.#leaseMs,
      report,
    );
    const mayListen = (options.pollMs ?? options.sleepAfterMs) === undefined;
    this.#notifications = new Notifications(backend.channel, this.#runtime, mayListen);
    const background = {
      notifications: this.#notifications,
      store: backend.store(this.#abandon.signal),
      runtime: this.#runtime,
      failures: new Failures(this.owner, report, this.#runtime),
      pollMs,
      timeoutMs,
    };
    this.#waiters = new Waiters({
      ...background,
      isHeldHere: (id) => this.#worker.holds(id),
      runsHere: (found) => this.#worker.isWorking() && this.#definitionOf(found) !== undefined,
    });
    this[OBSERVERS] = new Observers({ ...background, store: this.#store, post: this.#post.bind(this) });
    const wake = this.wake.bind(this);
    const host = {
      owner: this.owner,
      leaseMs: this.#leaseMs,
      definitionOf: (name: string, version: number) => this.#definitions.get(keyOf({ name, version })),
      begun: this.#begun.bind(this),
    };
    this.#worker = new Worker({
      ...host,
      ...background,
      sleepAfterMs: sleepAfterOption(options.sleepAfterMs),
      census: backend.census(this.#abandon.signal),
      restsWhenIdle: mayListen,
      rateLimits: this.#rateLimits,
      oldSnapshots: backend.oldSnapshots?.(this.#abandon.signal, report),
      poolQueue: new PoolQueue(this.#runtime, backend.joinQueue),
      concurrency:
        options.concurrency == null ? undefined : localConcurrencyOption('concurrency', options.concurrency),
      report,
      newestOf: (name) => this.#newest.get(name),
      stuckAfter: integerOption('stuckAfter', options.stuckAfter ?? 10, { min: 1 }),
      restoreContext: options.restoreContext && functionOption('restoreContext', options.restoreContext),
      definitions: () => [...this.#definitions.values()],
      wake,
      changed: (instance) => {
        this[OBSERVERS].changed(instance);
        this.#mailWatch.start();
      },
      onEnded: (id, outcome) => {
        this.#waiters.notify(id, outcome);
        this.#notifications.changed(id);
      },
    });
    this.#mailWatch = new MailWatch({
      ...background,
      leaseMs: this.#leaseMs,
      runs: () => this.#worker.runs(),
      deliver: (id) => this.#worker.deliver(id),
    });
    this.#inserts = { ...host, ...background, store: this.#store, worker: this.#worker };
    this[TASK_QUEUES] = new TaskQueues({
      ...this.#inserts,
      accept: (task) => {
        this.#refuseWhenClosed('begin');
        return 'body' in task ? (heldCopy(task as Task, this.#definitions) as Task) : task;
      },
      rowOf: this.#rowOf,
      checkTransaction: backend.checkTransaction,
    });
  }

  start(): PromiseLike<void> {
    this.#refuseWhenClosed('start');
    this.#notifications.serve({
      wake: () => this.#worker.wake(),
      expect: () => this.#worker.expect(),
      onMail: (hasMail) => this.#mailWatch.notified(hasMail),
    });
    return this.#worker.start();
  }

  drain(): Promise<void>;
  drain(options: DrainOptions): Promise<DrainResult>;
  async drain(options?: DrainOptions): Promise<unknown> {
    this.#refuseWhenClosed('drain');
    if (this[OBSERVERS].posts.size > 0) await Promise.allSettled(this[OBSERVERS].posts);
    return limitedDrain(this.#runtime, options, {
      work: (limit) => this.#worker.drain(limit).then(() => this.#rateLimits.flush()),
      nextDueMs: () => nextDueMs(this.#store, [...this.#definitions.values()]),
    });
  }

  health(): Health {
    return this.#worker.health();
  }

  queues(): Promise<QueueStatus[]> {
    return this.#worker.queues.queues();
  }

  register<Definition extends AnyDefinition>(definition: Definition): Definition {
    const key = keyOf(definition);
    if ('steps' in definition && definition.steps.length === 0 && !isFunctionSaga(definition))
      throw new InvalidOptionError('definitions', key, 'of at least one step');
    if ('isTask' in definition && !('body' in definition))
      throw new InvalidOptionError(
        'definitions',
        key,
        'made by defineTask(); a declaration needs no listing',
      );
    if (this.#definitions.has(key)) {
      throw new InvalidOptionError('definitions', key, 'of different names or versions');
    }
    this.#definitions.set(key, definition);
    if (definition.version > (this.#newest.get(definition.name)?.version ?? -1))
      this.#newest.set(definition.name, definition);
    return definition;
  }

  setLocalConcurrency(name: string, localConcurrency: number): void {
    if (!this.#newest.has(name))
      throw new InvalidOptionError(
        'name',
        name,
        'the name of a definition that is registered at this coordinator',
      );
    this.#worker.resize(name, localConcurrency);
  }

  [STOP_CLAIMING](): void {
    this.#worker.stopClaiming();
  }

  async begin<Definition extends AnyDefinition>(
    given: Definition,
    options: BeginOptions<InputOf<Definition>>,
  ): Promise<BeginResult> {
    this.#refuseWhenClosed('begin');
    const definition = heldCopy(given, this.#definitions);
    optionNames('options', options, BEGIN_OPTIONS);
    if (options.tx !== undefined) this.#backend.checkTransaction(options.tx);
    return beginOnce(this.#inserts, await this.#rowOf(definition, options), options.tx);
  }

  async status(id: string): Promise<Instance | undefined> {
    const [found] = await this.#store.find({ ids: [identifierOption('id', id)], limit: 1 });
    return found === undefined ? undefined : instanceOf(await withSteps(this.#store, found));
  }

  list(filter: ListFilter = {}): Promise<Instance[]> {
    return listInstances(this.#store, filter);
  }

  async wait<Definition extends AnyDefinition = AnyDefinition>(
    id: string,
    options: WaitOptions = {},
  ): Promise<OutcomeOf<Definition>> {
    identifierOption('id', id);
    reportUnknownOptions('coordinator.wait', options, ['timeoutMs', 'signal']);
    if (options.timeoutMs !== undefined) numberOption('timeoutMs', options.timeoutMs);
    this.#refuseWhenClosed('wait');
    options.signal?.throwIfAborted();
    const { timeoutMs } = options;
    const sinceMs = this.#runtime.monotonic();
    let outcome = await this.#waitForRun(id, options);
    while ('continuedAs' in outcome) {
      this.#refuseWhenClosed('wait');
      const leftMs = Math.max(0, (timeoutMs ?? 0) - (this.#runtime.monotonic() - sinceMs));
      const rest = { ...options, ...(timeoutMs !== undefined && { timeoutMs: leftMs }) };
      outcome = await this.#waitForRun(outcome.continuedAs as string, rest);
    }
    return outcome as OutcomeOf<Definition>;
  }

  handle<Definition extends AnyDefinition>(definition: Definition, id: string): SagaHandle<Definition> {
    identifierOption('id', id);
    const check = (found: Pick<StoredInstance, 'definition'> | undefined): void => {
      if (found !== undefined && found.definition !== definition.name)
        throw new SagaConflictError(id, definition.name, found.definition);
    };
    return {
      id,
      signal: (name, ...[payload, options]) => this.#signal(id, name, payload, options, check),
      wait: async (options) => {
        check((await this.#store.find({ ids: [id], limit: 1, mailIf: false }))[0]);
        return this.wait<Definition>(id, options);
      },
    };
  }

  signal(id: string, name: string, payload?: unknown, options?: SignalOptions): Promise<void> {
    return this.#signal(id, name, payload, options);
  }

  async #signal(
    id: string,
    name: string,
    payload: unknown,
    options: SignalOptions = {},
    check?: (found: StoredInstance) => void,
  ): Promise<void> {
    identifierOption('name', name);
    const { dedupeKey, ...rest } = optionNames('options', options, { by: true, tx: true, dedupeKey: true });
    const key = dedupeKey !== undefined && { key: signalKey(name, dedupeKey) };
    await this.#post(id, { signal: storedSignal(name, payload), ...key }, rest, (found) => {
      check?.(found);
      checkSignal(found, name, this.#definitionOf(found));
    });
  }

  cancel(id: string, options?: MessageOptions): Promise<void> {
    return this.#order(id, { type: 'cancel' }, options);
  }

  async retry(id: string, options?: MessageOptions): Promise<void> {
    try {
      await this.#order(id, { type: 'retry' }, options);
    } catch (error) {
      const mayHaveFailed = error instanceof SagaNotFoundError && this.#store.queues !== undefined;
      if (!mayHaveFailed || (await this[TASK_QUEUES].retry(undefined, id, options)) !== 'retried')
        throw error;
    }
  }

  async skip(id: string, step: string, options?: MessageOptions): Promise<void> {
    await this.#post(
      id,
      { order: { type: 'skip', step: identifierOption('step', step) } },
      options,
      async (found) => {
        checkSkip(await withSteps(this.#store, found), step);
      },
    );
  }

  async forceEnd(id: string, options: ForceEndOptions): Promise<void> {
    const ended = await forceEnd(this.#store, this.#runtime, identifierOption('id', id), options);
    void this.#worker.deliver(ended);
    this.#notifications.mail(ended);
    this.#notifications.changed(id, ended);
  }

  async rerun(id: string, step: string, options: Pick<MessageOptions, 'by'> = {}): Promise<BeginResult> {
    this.#refuseWhenClosed('rerun');
    const row = await rerunRow(this.#store, this.#runtime, id, step, options);
    const record = withReusableId({ ...row.record, ...this.#scope });
    const created = await insert(this.#inserts, { ...row, record });
    if (!created) await this.#store.confirm?.(undefined);
    return { id: row.id, created };
  }

  wake(): void {
    this.#worker.wake();
  }

  erase(choice: EraseChoice): Promise<ErasedInstances> {
    return eraseInstances(this.#store, choice);
  }

  async prune(options: PruneOptions): Promise<number> {
    return pruneInBatches(options, pruner(this.#store));
  }

  async close(options: { readonly drainMs?: number } = {}): Promise<void> {
    reportUnknownOptions('coordinator.close', options, ['drainMs']);
    const drainMs = drainOption(options.drainMs);
    this.#closing ??= this.#close(drainMs);
    await this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(drainMs: number): Promise<void> {
    const answered = await this.#worker.close(drainMs, async () => {
      await Promise.all([this.#waiters.stopPolls(), this.#notifications.close(), this.#rateLimits.close()]);
    });
    this.#waiters.close();
    this[OBSERVERS].close();
    if (!answered) this.#abandon.abort(new CoordinatorClosedError('a statement was given up'));
  }

  #definitionOf({
    definition,
    version,
  }: Pick<BeginRow, 'definition' | 'version'>): AnyDefinition | undefined {
    return this.#definitions.get(keyOf({ name: definition, version }));
  }

  #waitForRun(id: string, options: WaitOptions): Promise<Outcome> {
    // Registered before the look, so that an end in between is not missed.
    const outcome = this.#waiters.wait(id, options);
    if (!this.#worker.holds(id))
      void this.#waiters.pollOne(id).then((isUnderWay) => {
        if (isUnderWay) this.wake();
      });
    return outcome;
  }

  async #order(id: string, order: SagaOrder, options?: MessageOptions): Promise<void> {
    await this.#post(id, { order }, options);
  }

  async #post(
    id: string,
    content: Omit<StoredMessage, 'atMs'>,
    options: MessageOptions = {},
    check?: (found: StoredInstance) => unknown,
  ): Promise<string | undefined> {
    const { by, tx } = optionNames('options', options, { by: true, tx: true });
    if (tx !== undefined) this.#backend.checkTransaction(tx);
    if (by !== undefined) identifierOption('by', by);
    identifierOption('id', id);
    const message = { atMs: this.#runtime.now(), ...(by !== undefined && { by }), ...content };
    const run = await postMessage(this.#store, tx, id, message, check);
    if (run === undefined) return undefined;
    if (tx === undefined && this.#mailWatch.notified((held) => held === run) > 0) return run;
    if (tx === undefined) this.#worker.wake();
    else this.#worker.expect();
    this.#notifications.mail(run, tx);
    return run;
  }

  #refuseWhenClosed(what: string): void {
    if (this.#closing !== undefined) throw new CoordinatorClosedError(what);
  }

  #begun(row: Omit<BeginRow, 'lease'>): void {
    if (!tccSagaEvents.step.active) return;
    tccSagaEvents.step.publish({ point: 'begun', id: row.id, definition: row.definition, owner: this.owner });
  }
}
