import { abortable, type Deferred, deferred, errorCode, type Health } from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  detached,
  type DrainLimit,
  FairShare,
  HealthTracker,
  IdleClock,
  type Loop,
  Quarantine,
  renewalSchedule,
  SerialQueue,
  settleWithin,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import type { OldSnapshots } from '@quorate/sql/internal';
import { FairClaims } from './claims.js';
import type { AnyDefinition, Outcome } from '../definition/definition.js';
import { CoordinatorClosedError } from '../errors.js';
import type { FunctionSaga } from '../function/contract.js';
import { isFunctionSaga } from '../function/define.js';
import { FunctionRun } from './function-run.js';
import { Journal } from './journal.js';
import { withIncarnation } from './incarnation.js';
import { Run } from './run.js';
import type { RunDriver, RunHost } from './run-host.js';
import { SagaRun } from './saga-run.js';
import type { ClaimedInstance, News } from '../stores/store.js';
import { Survivors } from './survivors.js';
import { TccRun } from './tcc-run.js';

/** The parts and settings of a worker, all checked. */
export interface WorkerOptions extends Omit<RunHost, 'quarantine' | 'survivors'> {
  readonly pollMs: number;
  readonly sleepAfterMs: number;
  /** Whether it may poll less often while it is idle and the store notifies it. */
  readonly restsWhenIdle: boolean;
  readonly timeoutMs: number;
  readonly concurrency: number;
  readonly oldSnapshots: OldSnapshots | undefined;
  readonly onEnded: (id: string, outcome: () => Outcome) => void;
}

/** The first delay before the worker polls for the commit of an enlisted begin; it doubles up to the poll interval. */
const EXPECT_MS = 10;

/**
 * Claims instances that are due, holds their leases and runs them.
 *
 * One loop claims as many as there are slots, a fair share for each definition. Then it sleeps until the next poll, or until it
 * is woken: an instance may be due. Another loop renews all leases with one request.
 */
export class Worker {
  readonly #options: WorkerOptions & RunHost;
  readonly #runs = new Map<string, Run>();
  readonly #slots: FairShare;
  readonly #claims: FairClaims;
  readonly #notStarted: HealthTracker;
  readonly #idleClock: IdleClock;
  #firstPoll = optionalWait();
  /** Whether `#firstPoll` found no tables, so that another start asks again. */
  #lackedTables = false;
  /** Slots kept for claims in flight, and for inserts in flight that come with a lease. */
  #reserved = 0;
  #draining = false;
  readonly #drains = new SerialQueue();
  #closing = false;
  #polls: Loop | undefined;
  #renewals: Loop | undefined;
  /** Whether the last poll stopped for want of a slot. */
  #full = false;
  #expectMs = Infinity;
  /** Resolves when a slot is freed next. */
  #freed: Deferred<void> | undefined;

  constructor(options: WorkerOptions) {
    const { runtime, concurrency } = options;
    const quarantine = new Quarantine(runtime, () => {
      this.#roomMade();
    });
    this.#options = { ...options, quarantine, survivors: new Survivors(options.store, runtime) };
    this.#slots = new FairShare(runtime, { limit: concurrency }, () => {
      this.#roomMade();
    });
    this.#claims = new FairClaims(this.#slots, concurrency, (name) => this.#room(name));
    this.#idleClock = new IdleClock(runtime, options.sleepAfterMs);
    this.#notStarted = new HealthTracker(runtime);
    this.#notStarted.stopped();
  }

  /** Resolves after the first poll, and rejects if it found no tables. Keeps the process alive until `close`. */
  start(): Promise<void> {
    const { runtime, store, pollMs, leaseMs, timeoutMs, failures } = this.#options;
    if (this.#lackedTables) this.#firstPoll = optionalWait();
    this.#lackedTables = false;
    // A poll answers only the starts that came before it.
    let asked = this.#firstPoll;
    this.#renewals ??= this.#startRenewals();
    this.#polls ??= startLoop({
      runtime,
      what: 'claiming sagas',
      // Each statement has its own deadline, and a claim has up to four.
      turnTimeoutMs: Math.max(leaseMs, 4 * timeoutMs),
      backoff: { minMs: Math.min(100, pollMs), maxMs: pollMs },
      report: (error) => {
        failures.error('claim', error);
        const lacksTables = errorCode(error) === 'SCHEMA_MISSING';
        if (lacksTables) asked.reject(error);
        else asked.resolve();
        if (lacksTables && asked === this.#firstPoll) this.#lackedTables = true;
      },
      turn: async (turn) => {
        asked = this.#firstPoll;
        if (store.news !== undefined && (await this.#mayRest(store.news))) {
          asked.resolve();
          return store.news.restMs;
        }
        const claimed = await this.#claimDue(turn);
        asked.resolve();
        // More may have become due meanwhile.
        if (claimed > 0) return 0;
        const delayMs = Math.min(this.#expectMs, pollMs);
        this.#expectMs *= 2;
        if (!this.#idleClock.isSleepy || !this.#isIdle()) return delayMs;
        const sleepMs = await this.#idleClock.sleepMs(() => store.nextDueMs(this.#options.definitions()));
        return Math.max(delayMs, sleepMs);
      },
    });
    return this.#firstPoll.promise;
  }

  /** Works until nothing is due and nothing runs. Calls take turns, because each would wait for the claims of the other. */
  drain(limit?: DrainLimit): Promise<void> {
    return this.#drains.run(() => this.#drain(limit));
  }

  async #drain(limit: DrainLimit | undefined): Promise<void> {
    if (this.#closing) throw new CoordinatorClosedError('drain');
    this.#renewals ??= this.#startRenewals();
    this.#draining = true;
    try {
      while (limit?.stop.aborted !== true) {
        // The quarantine opens a moment after its last suspect has ended, and nothing is claimed until then.
        const wasIdle = this.#isIdle() && this.#options.quarantine.isOpen;
        const claimed = await this.#claimDue();
        if (!this.isWorking()) throw new CoordinatorClosedError('drain');
        if (wasIdle && claimed === 0 && this.#isIdle()) return;
        if (!this.#isIdle() || !this.#options.quarantine.isOpen)
          await abortable((this.#freed ??= deferred()).promise, limit?.stop).catch(() => undefined);
      }
      // A worker that was started keeps its runs.
      if (this.#polls === undefined) await this.#windDown(limit.cutOff);
    } finally {
      this.#draining = false;
      this.#stopUnusedRenewals();
    }
  }

  /** Lets runs go on until `cutOff`, and hands the rest over. */
  async #windDown(cutOff: AbortSignal): Promise<void> {
    await abortable(this.#idle(), cutOff).catch(() => undefined);
    if (this.#polls !== undefined) return;
    await this.#handOverAll();
    await this.#idle();
  }

  #handOverAll(): Promise<unknown> {
    const runs = [...this.#runs.values()];
    return Promise.all(
      runs.map((run) => run.handOver(new CoordinatorClosedError(`saga ${run.id} was given back`))),
    );
  }

  health(): Health {
    const polls = this.#polls ?? this.#notStarted;
    const { failures, oldSnapshots } = this.#options;
    return worstHealth(
      polls.health(),
      this.#renewals?.health(),
      failures.runs.health(),
      oldSnapshots?.health(),
    );
  }

  /** Whether this worker takes up instances. */
  isWorking(): boolean {
    return !this.#closing && (this.#polls !== undefined || this.#draining);
  }

  /** Whether this process works on the instance. */
  holds(id: string): boolean {
    return this.#runs.has(id);
  }

  /** A message was posted: a run of this process need not wait for its next renewal to learn of it. */
  async deliver(id: string): Promise<void> {
    const run = this.#runs.get(id);
    if (run?.renewable !== true) {
      this.wake();
      return;
    }
    await detached(() => this.#renew([run])).catch((error: unknown) => {
      this.#options.failures.error('renew', error);
    });
    // It paused meanwhile, and the message has made it due.
    if (!this.#runs.has(id)) this.wake();
  }

  /** Keeps a slot for an instance that is being inserted with a lease; false when there is none, or others wait for it. */
  reserve(name: string): boolean {
    if (this.#polls === undefined || this.#closing || this.#full || this.#room(name) <= 0) return false;
    this.#reserved++;
    return true;
  }

  /** Gives a reserved slot back: to the instance itself, when it was inserted. `sentAt` is from before the insert. */
  async unreserve(instance: ClaimedInstance | undefined, sentAt: number): Promise<void> {
    await this.#takeUp(instance === undefined ? [] : [instance], 1, sentAt);
    this.#roomMade();
  }

  /** An instance was inserted in a transaction that may commit at any time: poll again soon, then less and less often. */
  expect(): void {
    this.#stir();
    this.#expectMs = EXPECT_MS;
    this.#polls?.wake(EXPECT_MS);
  }

  /** Something may become due later. Polls that had ended because of `sleepAfterMs` go on. */
  stayAwake(): void {
    if (this.#idleClock.isSleepy) this.#polls?.wake(this.#options.pollMs);
    this.#stir();
  }

  /** Something may be due: polls now. */
  wake(): void {
    this.#stir();
    this.#polls?.wake();
  }

  /** Lets runs go on for `drainMs`, and hands the rest over. Resolves with whether the store answered in time. */
  async close(drainMs: number, alsoAwaited: () => Promise<void>): Promise<boolean> {
    const { runtime, store } = this.#options;
    this.#closing = true;
    this.#options.failures.runs.close();
    this.#options.oldSnapshots?.close();
    this.#firstPoll.resolve();
    const polled = this.#polls?.stop(drainMs + CLOSE_GRACE_MS);
    if (drainMs > 0 && !this.#isIdle()) await settleWithin(runtime, drainMs, this.#idle());
    const handOvers = this.#handOverAll().then(() => store.news?.flush());
    const rest = [
      polled,
      this.#renewals?.stop(CLOSE_GRACE_MS),
      this.#idle(),
      store.news?.close(),
      alsoAwaited(),
    ];
    return settleWithin(runtime, CLOSE_GRACE_MS, Promise.all([handOvers, ...rest]));
  }

  #stir(): void {
    this.#idleClock.stir();
    this.#options.store.news?.stir();
  }

  /** Nothing notifies of room for a queued saga, so a worker with limits never rests. */
  async #mayRest(news: News): Promise<boolean> {
    const { restsWhenIdle, leaseMs } = this.#options;
    if (!restsWhenIdle || !this.#isIdle()) return false;
    const definitions = this.#options.definitions();
    if (definitions.some(isLimited)) return false;
    return news.mayRest(
      definitions,
      leaseMs,
      () => this.expect(),
      (error) => this.#options.failures.notNotified(error),
    );
  }

  #room(name: string): number {
    if (!this.#options.quarantine.isOpen) return 0;
    const inPool = this.#slots.congested(name) ? this.#options.poolQueue.room : Infinity;
    return this.isWorking() ? Math.min(this.#slots.freeFor(name), inPool) - this.#reserved : 0;
  }

  #isIdle(): boolean {
    return this.#runs.size + this.#reserved === 0;
  }

  async #idle(): Promise<void> {
    while (!this.#isIdle()) await (this.#freed ??= deferred()).promise;
  }

  #roomMade(): void {
    if (this.#full) this.wake();
    this.#freed?.resolve();
    this.#freed = undefined;
    this.#stopUnusedRenewals();
  }

  /** Claims due instances as long as there are slots, and returns how many. */
  async #claimDue(turn?: Turn): Promise<number> {
    const { store, runtime, owner, leaseMs } = this.#options;
    const definitions = this.#options.definitions();
    const names = [...new Set(definitions.map(({ name }) => name))];
    let count = 0;
    void this.#options.survivors.post();
    if (definitions.some(isLimited)) await this.#admit(definitions.filter(isLimited), turn);
    this.#full = await this.#claims.claimDue(names, async (group, limit, retries) => {
      const wanted = definitions.filter(({ name }) => group.includes(name));
      const sentAt = runtime.monotonic();
      let claimed: readonly ClaimedInstance[] = [];
      this.#reserved += limit;
      try {
        claimed = await abortable(store.claim(owner, wanted, limit, leaseMs, retries), turn?.signal);
        turn?.progress();
      } finally {
        await this.#takeUp(claimed, limit, sentAt);
      }
      count += claimed.length;
      return claimed.length;
    });
    // A slot that was freed while the loop was on its way out woke nobody.
    if (this.#full && names.every((name) => this.#room(name) > 0)) this.wake();
    return count;
  }

  /** Lets queued sagas have their turn. The newest version of a definition sets the limit for all of them. */
  async #admit(limited: readonly FunctionSaga[], turn: Turn | undefined): Promise<void> {
    const { store, failures } = this.#options;
    const byVersion = limited.toSorted((a, b) => a.version - b.version);
    for (const [name, limit] of new Map(byVersion.map((one) => [one.name, one.limit]))) {
      if (limit === undefined || !this.isWorking()) continue;
      // Other definitions are claimed all the same.
      await store.admit(name, limit).catch((error: unknown) => {
        failures.error('claim', error);
      });
      turn?.progress();
    }
  }

  /** Runs claimed instances in the slots that were `reserved` for them. A worker that closes gives them back untouched. */
  async #takeUp(claimed: readonly ClaimedInstance[], reserved: number, sentAt: number): Promise<void> {
    const { store, failures } = this.#options;
    if (!this.#closing) for (const instance of claimed) detached(() => this.#adopt(instance, sentAt));
    else if (claimed.length > 0)
      await store.release(claimed).catch((error: unknown) => {
        // The leases run out by themselves.
        failures.error('release', error);
      });
    this.#reserved -= reserved;
    this.#freed?.resolve();
    this.#freed = undefined;
  }

  #adopt(instance: ClaimedInstance, sentAt: number): void {
    const definition = this.#options.definitionOf(instance.definition, instance.version);
    // Claims name the versions that are held, so there always is one.
    if (definition === undefined) return;
    // Only a lease that ran out can be claimed again; the run that held it just has not noticed yet.
    this.#runs.get(instance.id)?.lose();
    const run = new Run(this.#options, withIncarnation(instance), sentAt, (one) => driverOf(definition, one));
    this.#runs.set(instance.id, run);
    this.#claims.served(definition.name);
    if (this.#slots.congested(definition.name)) this.#options.poolQueue.take();
    const slot = this.#slots.take(definition.name);
    void run.finished.then((end) => {
      if (this.#runs.get(run.id) === run) this.#runs.delete(run.id);
      this.stayAwake();
      void this.#options.oldSnapshots?.worked();
      if (end.how === 'ended') this.#options.onEnded(run.id, end.outcome);
      else if (end.how === 'paused') this.#polls?.wake(end.delayMs);
      // It has joined the queue, or made room.
      if (isLimited(definition) && (end.how === 'ended' || instance.queued !== false)) this.wake();
      slot.leave();
    });
    // A claim that had to wait, as for a connection, has used up a part of its lease.
    if (this.#options.runtime.monotonic() - sentAt > this.#options.leaseMs / 3) this.#renewals?.wake();
    run.driver.start();
  }

  #startRenewals(): Loop {
    const { runtime, leaseMs, failures } = this.#options;
    return startLoop({
      ...renewalSchedule(leaseMs),
      runtime,
      what: 'renewing the leases of sagas',
      // Each run watches its own lease, and stops when it runs out.
      report: (error) => {
        failures.error('renew', error);
      },
      turn: async () => {
        const dueAt = runtime.monotonic() + leaseMs / 3;
        await this.#renew([...this.#runs.values()].filter((run) => run.needsRenewal));
        return dueAt - runtime.monotonic();
      },
    });
  }

  /** A worker that only drains must not keep the process alive afterwards. */
  #stopUnusedRenewals(): void {
    if (this.#polls !== undefined || this.#draining || !this.#isIdle()) return;
    void this.#renewals?.stop(Infinity);
    this.#renewals = undefined;
  }

  async #renew(held: readonly Run[]): Promise<void> {
    const { runtime, store, leaseMs } = this.#options;
    if (held.length === 0) return;
    const sentAt = runtime.monotonic();
    const runs = new Map(held.map((run) => [run.id, run]));
    for (const { id, renewed, lost, mail } of await store.renew(held, leaseMs)) {
      const run = runs.get(id);
      if (renewed) run?.renewed(sentAt);
      if (mail !== undefined && run?.renewable === true) run.driver.receive(mail);
      // A run that ended meanwhile did not lose its lease.
      else if (lost && run?.renewable === true) void run.writer.refused();
    }
  }
}

function isLimited(definition: AnyDefinition): definition is FunctionSaga {
  return isFunctionSaga(definition) && definition.limit !== undefined;
}

/** A promise that nobody has to wait for. */
function optionalWait(): Deferred<void> {
  const wait = deferred();
  wait.promise.catch(() => undefined);
  return wait;
}

function driverOf(definition: AnyDefinition, run: Run): RunDriver {
  if (!('steps' in definition)) return new TccRun(run, definition);
  return new Journal(run, definition, (...loaded) =>
    isFunctionSaga(definition) ? new FunctionRun(definition, ...loaded) : new SagaRun(definition, ...loaded),
  );
}
