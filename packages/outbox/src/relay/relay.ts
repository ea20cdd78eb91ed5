import {
  DeadlineError,
  deferred,
  type DrainOptions,
  type DrainResult,
  type Health,
  linkSignals,
} from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  type DrainLimit,
  drainOption,
  HealthTracker,
  IdleClock,
  limitedDrain,
  type Loop,
  renewalSchedule,
  settleWithin,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import { boundedDatabase } from '@quorate/sql/internal';
import { InFlight } from '../core/delivery.js';
import { BACKED_UP_MS, Courier, type NextPage } from './delivery/courier.js';
import { CrashWatch } from './delivery/crash-watch.js';
import { RelayStateError } from '../errors.js';
import { forgetDedupeKeys, markReplaced } from './delivery/dedupe.js';
import { HANDOVER_MS, type Hold, LeaseKeeper } from './leases/leases.js';
import { LimitedTopics } from './limits/limited-topics.js';
import { PageReader } from './reading/page-reader.js';
import { MIN_POLL_MS, SEARCH_PAUSE_FACTOR } from './reading/pages.js';
import { Pauses } from './reading/pauses.js';
import { type TopicAdmin, topicAdminOf } from './stores/paused-topics.js';
import type { Topics } from '../messages/message.js';
import type { RelayStatus, TableRelay } from './relay-contract.js';
import {
  type RelayOptions,
  type RelaySettings,
  relaySettings,
  type SessionRelayOptions,
} from './options/relay-options.js';
import { startPruning } from './stores/pruning.js';
import type { Fetched, Judged, Settlement } from '../store-contracts/relay-store.js';
import type { RelayStores } from '../store-contracts/relay-stores.js';
import { sqlRelayStores } from './stores/sql-relay-stores.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import { WakeUps } from './reading/wake-ups.js';

/** A relay, not yet started. Run one per process; any number share the work fairly, whatever their topics. */
export function createRelay<T extends object = Topics>(options: SessionRelayOptions<T>): TableRelay;
// eslint-disable-next-line @typescript-eslint/unified-signatures -- a union would leave the parameters of handlers untyped
export function createRelay<T extends object = Topics>(options: RelayOptions<T>): TableRelay;
export function createRelay(options: RelayOptions | SessionRelayOptions): TableRelay {
  return new OutboxRelay(relaySettings(options as RelayOptions));
}

/** How late a scheduled message may be when the relay is never idle. */
const MAX_LATE_MS = 200;

class OutboxRelay<T extends object> implements TableRelay {
  readonly topics: TopicAdmin;
  readonly #settings: RelaySettings<T>;
  readonly #stores: RelayStores<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #courier: Courier<T>;
  readonly #crashes: CrashWatch<T>;
  readonly #leases: LeaseKeeper<T>;
  readonly #pages: PageReader<T>;
  readonly #limited: LimitedTopics<T>;
  readonly #wakeUps: WakeUps;
  readonly #idle: IdleClock;
  readonly #pauses = new Pauses(() => {
    this.wake();
  });
  /** Aborts all statements when a close has run out of time. */
  readonly #abandon = new AbortController();
  /** Makes the health `stalled` unless the relay runs. */
  readonly #life: HealthTracker;
  #state: Exclude<RelayStatus['state'], 'paused'> = 'new';
  #paused = false;
  #loop: Loop | undefined;
  #pruning: Loop | undefined;
  #closed: Promise<void> | undefined;
  /** The last call of `start` or `drain`, which take turns. Never rejects. */
  #lastCall: Promise<unknown> = Promise.resolve();
  /** The last page that was read. Two at a time could hold the same messages. Never rejects. */
  #lastPage: Promise<unknown> = Promise.resolve();
  /** Whether it may have rows in the tables. */
  #hasJoined = false;
  /** Resolves when messages are settled or partitions acquired. */
  #change = deferred();
  /** Whether it has left because of `sleepAfterMs`. */
  #isAsleep = false;
  /** Whether nothing is fetched because too much is in flight. */
  #full = false;
  /** The partition that the last full page ended with: the next page begins after it. */
  #lastPartition = -1;
  #lookForDueAt = 0;
  #searchAt = 0;

  constructor(given: RelaySettings<T>) {
    const { signal } = this.#abandon;
    const db = hasStores(given.db)
      ? given.db
      : boundedDatabase(given.db, {
          runtime: given.runtime,
          statementTimeoutMs: given.timeoutMs,
          // Our transactions run no code of the user, and the others must be able to renew their leases behind one that hangs.
          idleTimeoutMs: renewalSchedule(given.leaseMs).turnTimeoutMs,
          signal,
        });
    const settings = { ...given, db };
    const stores = hasStores(db)
      ? storesOf(db).relay<T>({ ...settings, signal })
      : sqlRelayStores<T>({ ...settings, db, wantsNotifications: () => this.#wakeUps.wantsNotifications });
    this.#stores = stores;
    this.#settings = settings;
    this.#life = new HealthTracker(settings.runtime);
    this.#life.stopped();
    this.#idle = new IdleClock(settings.runtime, settings.sleepAfterMs);
    this.#wakeUps = new WakeUps(
      { ...settings, changes: given.listensItself ? stores.changes : undefined },
      () => {
        this.wake();
      },
    );
    this.#inFlight = new InFlight(settings.shape);
    this.#crashes = new CrashWatch(settings, stores.crashNotes);
    const source = {
      settle: (judged: readonly Judged<T>[]) => this.#settle(judged),
      isPaused: (topic: string) => this.#pauses.topics.has(topic),
      checkLease: () => {
        this.#leases.checkLease();
      },
      crashes: this.#crashes,
    };
    this.#courier = new Courier(settings, source, this.#inFlight, () => {
      this.#change.resolve();
      this.#loop?.wake(this.#full ? 0 : MIN_POLL_MS);
      if (this.#limited.hasMessages) this.#limited.wake();
      this.#leases.releaseDrained().catch((error: unknown) => {
        this.#settings.failures.error('settle', error);
      });
    });
    this.#leases = new LeaseKeeper(stores, settings, {
      busy: (partition) => this.#inFlight.holds(partition),
      acquired: (partitions, isAfterCrash) => {
        this.#crashes.acquired(partitions, isAfterCrash);
        this.#change.resolve();
        this.wake();
      },
      lost: (partitions) => {
        this.#courier.drop(partitions);
      },
      beforeHeartbeat: () => this.#pauses.beforeHeartbeat(),
    });
    this.#pages = new PageReader(stores, this.#leases, this.#inFlight);
    this.#limited = new LimitedTopics(settings, {
      stores,
      pages: this.#pages,
      inFlight: this.#inFlight,
      courier: this.#courier,
      isPaused: (topic) => this.#paused || source.isPaused(topic),
      handOver: async (messages, holds) => {
        await this.#crashes.prepare();
        this.#crashes.fetched(messages, []);
        return this.#handOver(messages, holds);
      },
    });
    this.topics = topicAdminOf(stores.pausedTopics, (topic, isPaused) => {
      this.#pauses.changed(topic, isPaused);
    });
  }

  async start(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    if (this.#state !== 'new') throw new RelayStateError(this.#state);
    options.signal?.throwIfAborted();
    this.#state = 'running';
    using starting = linkSignals(options.signal, this.#abandon.signal);
    try {
      await this.#inTurn(() => this.#join(starting.signal, false));
    } catch (error) {
      await this.close();
      throw error;
    }
    if (this.#closed !== undefined) return;
    void this.#wakeUps.listen();
    const { runtime, timeoutMs, keepPublishedMs, failures } = this.#settings;
    this.#life.succeeded();
    this.#loop = startLoop({
      runtime,
      what: 'fetching messages',
      // A page takes several statements, and each has its own deadline.
      turnTimeoutMs: 4 * timeoutMs,
      turn: (turn) => this.#poll(turn),
      report(error) {
        failures.error('fetch', error);
      },
    });
    this.#limited.start();
    if (keepPublishedMs > 0) this.#pruning = startPruning(this.#settings, this.#stores);
  }

  drain(): Promise<void>;
  drain(options: DrainOptions): Promise<DrainResult>;
  drain(options?: DrainOptions): Promise<unknown> {
    return limitedDrain(this.#settings.runtime, options, {
      work: (limit) => this.#drain(limit),
      nextDueMs: () => this.#nextDueMs(),
    });
  }

  #drain(limit: DrainLimit | undefined): Promise<void> {
    return this.#inTurn(async () => {
      this.#refuseWhenClosed();
      await (this.#hasJoined ? this.#publishDue(limit?.stop) : this.#visit(limit)).catch((error: unknown) => {
        // A close cuts off the statement under way.
        this.#refuseWhenClosed();
        throw error;
      });
    });
  }

  health(): Health {
    return worstHealth(
      this.#life.health(),
      this.#loop?.health(),
      this.#isAsleep ? undefined : this.#leases.health(),
      this.#limited.health(),
      this.#courier.health(),
    );
  }

  wake(): void {
    this.#idle.stir();
    this.#loop?.wake();
    this.#limited.wake();
  }

  expect(): void {
    this.#idle.stir();
    if (this.#wakeUps.expect() || this.#isAsleep) this.#loop?.wake(1);
    if (!this.#wakeUps.wantsNotifications) this.#limited.wake(MIN_POLL_MS);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.wake();
  }

  status(): RelayStatus {
    return {
      state: this.#paused && this.#state === 'running' ? 'paused' : this.#state,
      owner: this.#settings.owner,
      partitions: [...this.#leases.held.keys()].sort((a, b) => a - b),
      inFlight: this.#inFlight.messages,
    };
  }

  close(options: { readonly drainMs?: number } = {}): Promise<void> {
    const drainMs = drainOption(options.drainMs);
    this.#closed ??= this.#close(drainMs);
    return this.#closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(drainMs: number): Promise<void> {
    const { runtime, failures } = this.#settings;
    this.#state = 'closing';
    this.#life.stopped();
    this.#change.resolve();
    const leave = async (): Promise<void> => {
      const handlersEnded = this.#courier.close(drainMs);
      // A failure to give the slots back must not keep the relay from giving its partitions up.
      await Promise.all([this.#loop?.stop(Infinity), this.#limited.close(handlersEnded).catch(report)]);
      await this.#crashes.notes.close();
      if (this.#hasJoined) await this.#leases.stop();
    };
    const report = (error: unknown): void => {
      failures.error('close', error);
    };
    const steps = [
      leave().catch(report),
      this.#wakeUps.close().catch(report),
      this.#pruning?.stop(Infinity),
    ].filter((step) => step !== undefined);
    const limitMs = drainMs + CLOSE_GRACE_MS;
    await settleWithin(runtime, limitMs, Promise.all(steps));
    this.#abandon.abort(new DeadlineError(limitMs, 'closing the relay'));
    this.#state = 'closed';
  }

  #inTurn(call: () => Promise<void>): Promise<void> {
    const done = this.#lastCall.then(call);
    this.#lastCall = done.catch(() => undefined);
    return done;
  }

  #refuseWhenClosed(): void {
    if (this.#closed !== undefined) throw new RelayStateError(this.#state, 'drain');
  }

  async #join(signal: AbortSignal, takesAll: boolean): Promise<void> {
    await this.#stores.messages.check();
    await this.#stores.messages.buryRelays();
    if (this.#closed !== undefined) return;
    this.#hasJoined = true;
    await this.#leases.start(signal, takesAll);
  }

  /** The drain of a relay that was not started. */
  async #visit(limit: DrainLimit | undefined): Promise<void> {
    const resume = limit && this.#courier.windDownAt(limit);
    try {
      await this.#join(this.#abandon.signal, true);
      await this.#publishDue(limit?.stop);
      // After the stop, the calls under way still end, and their verdicts are written down.
      while (this.#inFlight.messages > 0 && this.#closed === undefined) {
        this.#courier.throwIfUnwritable();
        await settleWithin(this.#settings.runtime, HANDOVER_MS, (this.#change = deferred()).promise);
      }
      let mayPrune = this.#settings.keepPublishedMs > 0;
      while (mayPrune && limit?.stop.aborted !== true) mayPrune = await this.#stores.prunePublished();
    } finally {
      if (this.#closed === undefined) await this.#leave();
      resume?.();
    }
  }

  /** Ends a drain. Never rejects: if the database cannot be told, the partitions become free when the leases end. */
  async #leave(): Promise<void> {
    if (!this.#hasJoined) return;
    this.#courier.drop([...this.#leases.held.keys()]);
    await this.#leases.stop().catch((error: unknown) => {
      this.#settings.failures.error('close', error);
    });
    this.#hasJoined = false;
  }

  /** Reads pages until one is empty that was read with nothing in flight and nothing missing. */
  async #publishDue(stop: AbortSignal | undefined): Promise<void> {
    while (stop?.aborted !== true) {
      this.#refuseWhenClosed();
      this.#leases.throwIfLost();
      this.#change = deferred();
      const isQuiet = this.#inFlight.messages === 0 && !this.#leases.awaitsClaims;
      const page = this.#paused ? undefined : this.#courier.nextPage();
      if (page !== undefined && (await this.#fetch(page, this.#abandon.signal)) > 0) continue;
      if (await this.#limited.fetch(this.#abandon.signal, { isDrain: true })) continue;
      if (!isQuiet) {
        this.#courier.throwIfUnwritable();
        await settleWithin(this.#settings.runtime, HANDOVER_MS, this.#change.promise);
      } else if (page === undefined || (await this.#isDone(page))) break;
    }
    await this.#limited.flush();
  }

  /** Looks once more after the scheduled messages, which the loop of a started relay may have moved or taken meanwhile. */
  async #isDone(page: NextPage): Promise<boolean> {
    if ((await this.#deliverDue()) === 0) return false;
    const fetched = await this.#fetch(page, this.#abandon.signal);
    if (await this.#limited.fetch(this.#abandon.signal, { isDrain: true })) return false;
    this.#refuseWhenClosed();
    this.#leases.throwIfLost();
    return fetched + this.#inFlight.messages === 0 && !this.#leases.awaitsClaims;
  }

  /** Fetches one page, and returns the delay until the next: none while pages come back full, then a growing one. */
  async #poll({ signal }: Turn): Promise<number> {
    const { pollMs, runtime, handlers } = this.#settings;
    if (this.#paused) return Infinity;
    if (this.#isAsleep) await this.#rejoin(signal);
    const page = this.#courier.nextPage();
    // The courier wakes the loop when it has written something down. Calls that hang write nothing.
    const patienceMs = Math.min(pollMs, BACKED_UP_MS);
    this.#full = page === undefined;
    if (page === undefined) return patienceMs;
    // A publisher of batches does not name its topics, so it has to search past the paused ones.
    const isSearch =
      page.withoutTopics.length > 0 || (handlers === undefined && this.#pauses.topics.size > 0);
    const begunAt = runtime.monotonic();
    if (isSearch && begunAt < this.#searchAt) return Math.min(patienceMs, this.#searchAt - begunAt);

    const fetched = await this.#fetch(page, signal);
    const isFull = fetched === page.limit;
    const now = runtime.monotonic();
    if (isSearch && !isFull) this.#searchAt = now + SEARCH_PAUSE_FACTOR * (now - begunAt);
    if (!isFull || now >= this.#lookForDueAt) await this.#deliverDue();
    if (isFull) return 0;
    const pauseMs = this.#wakeUps.pauseAfter(fetched);
    if (this.#idle.isSleepy) return Math.max(pauseMs, await this.#sleep());
    return isSearch ? Math.min(patienceMs, pauseMs) : pauseMs;
  }

  /** Leaves the partitions to relays that are awake, unless work is due soon. Returns the time until it must look again. */
  async #sleep(): Promise<number> {
    if (this.#inFlight.messages > 0) return 0;
    const sleepMs = await this.#idle.sleepMs(() => this.#nextDueMs());
    this.#isAsleep = sleepMs > 0;
    if (this.#isAsleep) await this.#inTurn(() => this.#leave());
    return sleepMs;
  }

  /** Messages that wait for a limit are due with its next slot. */
  async #nextDueMs(): Promise<number> {
    const { closed, dueMs } = this.#limited.waits();
    const open = this.#settings.topics()?.filter((topic) => !closed.includes(topic)) ?? null;
    return Math.min(dueMs, await this.#stores.nextDueMs(open));
  }

  async #rejoin(signal: AbortSignal): Promise<void> {
    this.#idle.stir();
    await this.#inTurn(() => this.#join(signal, false));
    this.#isAsleep = false;
  }

  /** Puts scheduled messages that are due into the outbox, and sees to it that the next one is not late. */
  async #deliverDue(): Promise<number | undefined> {
    const dueMs = await this.#stores.messages.deliverDue(
      this.#leases.usable().map(({ partition }) => partition),
    );
    if (dueMs !== undefined) this.#loop?.wake(dueMs);
    if (dueMs === 0) this.#limited.wake();
    this.#lookForDueAt = this.#settings.runtime.monotonic() + MAX_LATE_MS;
    return dueMs;
  }

  /**
   * Reads a page and passes on the messages that are still ours when it arrives. Returns the number of rows in the
   * page.
   */
  #fetch(request: NextPage, signal: AbortSignal): Promise<number> {
    const fetched = this.#lastPage.then(async () => {
      const closed = [...this.#limited.topics, ...this.#pauses.topics];
      const withoutTopics = [...new Set([...request.withoutTopics, ...closed])];
      const turn = this.#pages.turnAfter(this.#lastPartition, await this.#worthReading(withoutTopics));
      await this.#crashes.prepare();
      const read = await this.#pages.read({ limit: request.limit, withoutTopics }, turn);
      const page = await markReplaced(this.#stores.dedupe, read);
      // Its turn was given up, so the page may be old.
      signal.throwIfAborted();
      this.#lastPartition = page.at(-1)?.partition ?? this.#lastPartition;
      const isAll = page.length < request.limit && withoutTopics.length === 0;
      this.#crashes.fetched(page, isAll ? turn : []);
      this.#handOver(page, turn);
      return page.length;
    });
    this.#lastPage = fetched.catch(() => undefined);
    return fetched;
  }

  /** The usable partitions. While messages of closed topics may clog them, only those that have other messages. */
  async #worthReading(withoutTopics: readonly string[]): Promise<Hold[]> {
    const usable = this.#leases.usable();
    const open = this.#settings.topics()?.filter((topic) => !withoutTopics.includes(topic));
    const mayBeClogged = this.#limited.hasMessages || this.#pauses.topics.size > 0;
    if (open === undefined || (open.length > 0 && !mayBeClogged)) return usable;
    return [...new Set([...(await this.#pages.find(open, usable)).values()].flat())];
  }

  /** Gives the courier the messages that are still ours, and returns them. */
  #handOver(page: readonly Fetched<T>[], holds: readonly Hold[]): Fetched<T>[] {
    if (this.#closed !== undefined || this.#paused) return [];
    const calls = this.#inFlight.admit(this.#leases.adopt(page, holds));
    this.#courier.accept(calls);
    return calls.flat();
  }

  async #settle(judged: readonly Judged<T>[]): Promise<Settlement<T>> {
    this.#idle.stir();
    for (const { verdict } of judged) this.#wakeUps.stayAlert(verdict.do === 'retry' ? verdict.delayMs : 0);
    const settlement = await this.#leases.settle(judged);
    // A message without its row is delivered, so the row stays unless the message has certainly left.
    if (settlement.fenced + settlement.refused.length > 0) return settlement;
    const gone = judged.filter(({ verdict }) => verdict.do === 'ack' || verdict.do === 'bury');
    await forgetDedupeKeys(
      this.#stores.dedupe,
      gone.map(({ fetched }) => fetched),
    ).catch((error: unknown) => {
      this.#settings.failures.error('settle', error);
    });
    return settlement;
  }
}
