import {
  DeadlineError,
  deferred,
  type DrainOptions,
  type DrainResult,
  type Health,
  type HealthSource,
  linkSignals,
} from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  type DrainLimit,
  drainOption,
  HealthTracker,
  limitedDrain,
  type Loop,
  renewalSchedule,
  settleWithin,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, channelOf } from '@quorate/sql/internal';
import { ClaimStore } from './claims.js';
import { InFlight } from '../core/delivery.js';
import type { TopicSet } from '../core/topics.js';
import { BACKED_UP_MS, Courier, type NextPage } from './courier.js';
import { CrashWatch } from './crash-watch.js';
import { RelayStateError } from '../errors.js';
import { HANDOVER_MS, type Hold, LeaseKeeper, leasesOf } from './leases.js';
import type { Topics } from '../message.js';
import { type RelayOptions, type RelaySettings, relaySettings } from './relay-options.js';
import { nextDueMs } from './next-due.js';
import { PlainRelayStore } from './plain-relay-store.js';
import { PostgresRelayStore } from './postgres-relay-store.js';
import { prunePublished, startPruning } from '../admin/published-messages.js';
import type { Fetched, Judged, RelayStore } from './relay-store.js';

/** The state of a relay. */
export interface RelayStatus {
  readonly state: 'new' | 'running' | 'paused' | 'closing' | 'closed';
  /** Its name in the tables. */
  readonly owner: string;
  /** The partitions that it holds, in whole or for some topics. */
  readonly partitions: readonly number[];
  /** Messages that are fetched and not settled. */
  readonly inFlight: number;
}

/**
 * Publishes what transactions have put into the outbox.
 *
 * Every message of a transaction that committed is published at least once, as long as some relay runs and its
 * publisher succeeds in the end; none of a transaction that did not. Messages of one topic and key are handed over in
 * the order of their commits. A message is handed over again only after a failure, a lost lease or a crash; all its
 * copies have one id, by which an inbox lets it take effect once.
 */
export interface Relay extends AsyncDisposable, HealthSource {
  /**
   * Takes the first leases and begins. Rejects with `OutboxNotMigratedError` when the tables are missing, with the
   * database's error when it cannot be reached, with {@link RelayStateError} when it was called before. After that
   * the relay keeps trying whatever happens to the database, and reports what fails to `onError` or `logger`.
   */
  start(options?: { readonly signal?: AbortSignal }): Promise<void>;
  /** Looks for messages at once: something was committed. Only a hint, and cheap. */
  wake(): void;
  /**
   * Fetches no more until `resume`. Messages that it has fetched are still handed over, up to `maxInFlight`. It keeps its
   * partitions, so their messages wait; to stop all deliveries pause every relay.
   */
  pause(): void;
  /** Goes on after `pause`. */
  resume(): void;
  /** Its state at the moment. */
  status(): RelayStatus;
  /** Whether it reaches its database and publishes. Messages that fail make it `degraded`, but never `stalled`. */
  health(): Health;
  /**
   * Fetches no more, lets the calls under way end, aborts their signals after `drainMs` milliseconds (default 5_000),
   * and gives the partitions up, so that other relays go on at once. Returns within a second after that, and never rejects: if the database cannot be told, the
   * partitions become free when the leases end. Idempotent.
   */
  close(options?: { readonly drainMs?: number }): Promise<void>;
}

/** A relay that reads the outbox's table, and so can tell when nothing is left. */
export interface TableRelay extends Relay {
  /** The drain within limits, for a function that its platform ends at a deadline. A call that still runs after `drainMs` is aborted, at no cost of an attempt. */
  drain(options: DrainOptions): Promise<DrainResult>;
  /**
   * Publishes the messages that are due, and resolves when none is due and none is in flight here: for tests, scheduled jobs and
   * functions. It needs no {@link Relay.start}, holds no partition afterwards unless the relay was started, and can be called
   * again. Messages stay that are scheduled for later, pause before another attempt, or are the business of another relay.
   * Rejects like `start`, with the database's error or `LeaseLostError` at any time, and with {@link RelayStateError} once the relay closes.
   */
  drain(): Promise<void>;
}

/** A relay, not yet started. Run one per process; any number share the work fairly, whatever their topics. */
export function createRelay<T extends object = Topics>(options: RelayOptions<T>): TableRelay {
  return new OutboxRelay<T>(relaySettings<T>(options));
}

/** The first delay after a message; the least between two pages that were not full. */
const MIN_POLL_MS = 5;
/** How late a scheduled message may be when the relay is never idle. */
const MAX_LATE_MS = 200;
/** The pause after a search past the backlog of some topics, as a multiple of its duration. */
const SEARCH_PAUSE_FACTOR = 4;

class OutboxRelay<T extends object> implements TableRelay {
  readonly #settings: RelaySettings<T>;
  readonly #store: RelayStore<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #courier: Courier<T>;
  readonly #crashes: CrashWatch<T>;
  readonly #leases: LeaseKeeper<T>;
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
  #stopListening: (() => Promise<void>) | undefined;
  /** Whether nothing is fetched because too much is in flight. */
  #full = false;
  /** The partition that the last full page ended with: the next page begins after it. */
  #lastPartition = -1;
  #lookForDueAt = 0;
  #searchAt = 0;
  #delayMs = MIN_POLL_MS;

  constructor(given: RelaySettings<T>) {
    const db = boundedDatabase(given.db, {
      runtime: given.runtime,
      statementTimeoutMs: given.timeoutMs,
      // Our transactions run no code of the user, and the others must be able to renew their leases behind one that hangs.
      idleTimeoutMs: renewalSchedule(given.leaseMs).turnTimeoutMs,
      signal: this.#abandon.signal,
    });
    const settings = { ...given, db };
    this.#settings = settings;
    this.#life = new HealthTracker(settings.runtime);
    this.#life.stopped();
    this.#store = isPostgres(db)
      ? new PostgresRelayStore<T>({ ...settings, db })
      : new PlainRelayStore<T>({ ...settings, db });
    this.#inFlight = new InFlight(settings.shape);
    this.#crashes = new CrashWatch(settings);
    const source = {
      settle: (judged: readonly Judged<T>[]) => this.#leases.settle(judged),
      checkLease: () => {
        this.#leases.checkLease();
      },
      crashes: this.#crashes,
    };
    this.#courier = new Courier(settings, source, this.#inFlight, () => {
      this.#change.resolve();
      this.#loop?.wake(this.#full ? 0 : MIN_POLL_MS);
      this.#leases.releaseDrained().catch((error: unknown) => {
        this.#settings.failures.error('settle', error);
      });
    });
    this.#leases = new LeaseKeeper(this.#store, new ClaimStore(settings), settings, {
      busy: (partition) => this.#inFlight.holds(partition),
      acquired: (partitions, isAfterCrash) => {
        this.#crashes.acquired(partitions, isAfterCrash);
        this.#change.resolve();
        this.wake();
      },
      lost: (partitions) => {
        this.#courier.drop(partitions);
      },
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
    void this.#listen();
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
    if (keepPublishedMs > 0) this.#pruning = startPruning(this.#settings);
  }

  drain(): Promise<void>;
  drain(options: DrainOptions): Promise<DrainResult>;
  drain(options?: DrainOptions): Promise<unknown> {
    const { runtime, db, topics } = this.#settings;
    return limitedDrain(runtime, options, {
      work: (limit) => this.#drain(limit),
      nextDueMs: () => nextDueMs(db, topics()),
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
      this.#leases.health(),
      this.#courier.health(),
    );
  }

  wake(): void {
    this.#loop?.wake();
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
      await Promise.all([this.#loop?.stop(Infinity), this.#courier.close(drainMs)]);
      await this.#crashes.notes.close();
      if (this.#hasJoined) await this.#leases.stop();
    };
    const report = (error: unknown): void => {
      failures.error('close', error);
    };
    const steps = [
      leave().catch(report),
      this.#stopListening?.().catch(report),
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
    await this.#store.check();
    await this.#store.buryRelays();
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
      while (mayPrune && limit?.stop.aborted !== true) mayPrune = await prunePublished(this.#settings);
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
      if (!isQuiet) {
        this.#courier.throwIfUnwritable();
        await settleWithin(this.#settings.runtime, HANDOVER_MS, this.#change.promise);
      } else if (page === undefined || (await this.#isDone(page))) return;
    }
  }

  /** Looks once more after the scheduled messages, which the loop of a started relay may have moved or taken meanwhile. */
  async #isDone(page: NextPage): Promise<boolean> {
    if ((await this.#deliverDue()) === 0) return false;
    const fetched = await this.#fetch(page, this.#abandon.signal);
    this.#refuseWhenClosed();
    this.#leases.throwIfLost();
    return fetched + this.#inFlight.messages === 0 && !this.#leases.awaitsClaims;
  }

  /** Without notifications the relay is slower but just as correct, so nothing waits for them. */
  async #listen(): Promise<void> {
    try {
      const wake = (): void => {
        this.wake();
      };
      const stop = await this.#settings.listener?.listen(
        channelOf(this.#settings.db, 'quorate_outbox'),
        wake,
        { missed: wake },
      );
      if (this.#state !== 'running') await stop?.();
      else this.#stopListening = stop;
      // There were no notifications of earlier commits.
      this.wake();
    } catch (error) {
      this.#settings.failures.error('listen', error);
    }
  }

  /** Fetches one page, and returns the delay until the next: none while pages come back full, then a growing one. */
  async #poll({ signal }: Turn): Promise<number> {
    const { pollMs, runtime } = this.#settings;
    if (this.#paused) return Infinity;
    const page = this.#courier.nextPage();
    // The courier wakes the loop when it has written something down. Calls that hang write nothing.
    const patienceMs = Math.min(pollMs, BACKED_UP_MS);
    this.#full = page === undefined;
    if (page === undefined) return patienceMs;
    const isSearch = page.withoutTopics.length > 0;
    const begunAt = runtime.monotonic();
    if (isSearch && begunAt < this.#searchAt) return Math.min(patienceMs, this.#searchAt - begunAt);

    const fetched = await this.#fetch(page, signal);
    const isFull = fetched === page.limit;
    const now = runtime.monotonic();
    if (isSearch && !isFull) this.#searchAt = now + SEARCH_PAUSE_FACTOR * (now - begunAt);
    if (!isFull || now >= this.#lookForDueAt) await this.#deliverDue();
    if (isFull) return 0;
    this.#delayMs = fetched > 0 ? MIN_POLL_MS : Math.min(pollMs, this.#delayMs * 2);
    return isSearch ? Math.min(patienceMs, this.#delayMs) : this.#delayMs;
  }

  /** Puts scheduled messages that are due into the outbox, and sees to it that the next one is not late. */
  async #deliverDue(): Promise<number | undefined> {
    const dueMs = await this.#store.deliverDue(this.#leases.usable().map(({ partition }) => partition));
    if (dueMs !== undefined) this.#loop?.wake(dueMs);
    this.#lookForDueAt = this.#settings.runtime.monotonic() + MAX_LATE_MS;
    return dueMs;
  }

  /**
   * Reads a page and passes on the messages that are still ours when it arrives. Returns the number of rows in the
   * page.
   */
  #fetch(request: NextPage, signal: AbortSignal): Promise<number> {
    const fetched = this.#lastPage.then(async () => {
      const usable = this.#leases.usable().sort((a, b) => a.partition - b.partition);
      const first = usable.findIndex(({ partition }) => partition > this.#lastPartition);
      const turn = first > 0 ? [...usable.slice(first), ...usable.slice(0, first)] : usable;
      await this.#crashes.prepare();
      const page = await this.#read(request, turn);
      // Its turn was given up, so the page may be old.
      signal.throwIfAborted();
      this.#lastPartition = page.at(-1)?.partition ?? this.#lastPartition;
      const isAll = page.length < request.limit && request.withoutTopics.length === 0;
      this.#crashes.fetched(page, isAll ? turn : []);
      if (this.#closed === undefined && !this.#paused)
        this.#courier.accept(this.#inFlight.admit(this.#leases.adopt(page, turn)));
      return page.length;
    });
    this.#lastPage = fetched.catch(() => undefined);
    return fetched;
  }

  /** Partitions in which the relay takes the same topics, as it mostly does in all, are read together. */
  async #read({ limit, withoutTopics }: NextPage, holds: readonly Hold[]): Promise<Fetched<T>[]> {
    const flight = {
      keysInFlight: this.#inFlight.keyHashes(),
      inFlight: new Map(this.#inFlight.perPartition),
    };
    const groups = new Map<string, { readonly topics: TopicSet; readonly partitions: number[] }>();
    for (const hold of holds) {
      const topics = this.#leases.topicsOf(hold);
      const name = JSON.stringify(topics);
      const group = groups.get(name) ?? { topics, partitions: [] };
      groups.set(name, group);
      group.partitions.push(hold.partition);
    }
    const page: Fetched<T>[] = [];
    for (const group of groups.values()) {
      const topics = { only: group.topics.only, without: [...group.topics.without, ...withoutTopics] };
      page.push(...(await this.#store.fetch({ ...group, ...flight, limit, topics }, leasesOf(holds))));
    }
    return page.sort((a, b) => b.priority - a.priority).slice(0, limit);
  }
}

function isPostgres(db: SqlDatabase<Dialect>): db is SqlDatabase<'postgres'> {
  return db.dialect === 'postgres';
}
