import { DeadlineError, type Health, type HealthSource, linkSignals } from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  drainOption,
  HealthTracker,
  type Loop,
  renewalSchedule,
  settleWithin,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, channelOf } from '@quorate/sql/internal';
import { InFlight } from './core/delivery.js';
import { BACKED_UP_MS, Courier } from './courier.js';
import { RelayStateError } from './errors.js';
import { LeaseKeeper } from './leases.js';
import type { Topics } from './message.js';
import { type RelayOptions, type RelaySettings, relaySettings } from './relay-options.js';
import { PlainRelayStore } from './plain-relay-store.js';
import { PostgresRelayStore } from './postgres-relay-store.js';
import { startPruning } from './published-messages.js';
import type { Fetched, PageRequest, RelayStore } from './relay-store.js';

/** The state of a relay. */
export interface RelayStatus {
  readonly state: 'new' | 'running' | 'paused' | 'closing' | 'closed';
  /** Its name in the tables. */
  readonly owner: string;
  /** The partitions that it holds. */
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

/** A relay, not yet started. Run one per process; any number share the partitions fairly. */
export function createRelay<T extends object = Topics>(options: RelayOptions<T>): Relay {
  return new OutboxRelay<T>(relaySettings<T>(options));
}

/** The first delay after a message; the least between two pages that were not full. */
const MIN_POLL_MS = 5;
/** How late a scheduled message may be when the relay is never idle. */
const MAX_LATE_MS = 200;
/** The pause after a search past the backlog of some topics, as a multiple of its duration. */
const SEARCH_PAUSE_FACTOR = 4;

class OutboxRelay<T extends object> implements Relay {
  readonly #settings: RelaySettings<T>;
  readonly #store: RelayStore<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #courier: Courier<T>;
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
    this.#courier = new Courier(settings, this.#store, this.#inFlight, () => {
      this.#loop?.wake(this.#full ? 0 : MIN_POLL_MS);
      this.#leases.releaseDrained().catch((error: unknown) => {
        this.#settings.failures.error('settle', error);
      });
    });
    this.#leases = new LeaseKeeper(this.#store, settings, {
      busy: (partition) => this.#inFlight.holds(partition),
      acquired: () => {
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
      await this.#store.check();
      await this.#store.buryRelays();
      await this.#leases.start(starting.signal);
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
    const begun = this.#state !== 'new';
    this.#state = 'closing';
    this.#life.stopped();
    const leave = async (): Promise<void> => {
      await Promise.all([this.#loop?.stop(Infinity), this.#courier.close(drainMs)]);
      if (begun) await this.#leases.stop();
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

  /** Without notifications the relay is slower but just as correct, so nothing waits for them. */
  async #listen(): Promise<void> {
    try {
      const wake = (): void => {
        this.wake();
      };
      const stop = await this.#settings.listener?.listen(channelOf(this.#settings.db, 'quorate_outbox'), wake, { missed: wake });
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
  async #deliverDue(): Promise<void> {
    const dueMs = await this.#store.deliverDue(this.#leases.usable());
    if (dueMs !== undefined) this.#loop?.wake(dueMs);
    this.#lookForDueAt = this.#settings.runtime.monotonic() + MAX_LATE_MS;
  }

  /**
   * Reads a page and passes on the messages that are still ours when it arrives. Returns the number of rows in the
   * page.
   */
  async #fetch(request: Pick<PageRequest, 'limit' | 'withoutTopics'>, signal: AbortSignal): Promise<number> {
    const usable = this.#leases.usable().sort((a, b) => a - b);
    if (usable.length === 0) return 0;
    const first = usable.findIndex((partition) => partition > this.#lastPartition);
    const turn = first > 0 ? [...usable.slice(first), ...usable.slice(0, first)] : usable;
    const page = await this.#store.fetch(
      { ...request, partitions: turn, keysInFlight: this.#inFlight.keyHashes() },
      new Map(this.#leases.held),
    );
    // A later page may have been published meanwhile.
    signal.throwIfAborted();
    this.#lastPartition = page.at(-1)?.partition ?? this.#lastPartition;
    const { held } = this.#leases;
    const ours = page.filter(({ partition, fence }) => held.get(partition) === fence);
    if (this.#state === 'running' && !this.#paused) this.#courier.accept(this.#inFlight.admit(ours));
    return page.length;
  }
}

function isPostgres(db: SqlDatabase<Dialect>): db is SqlDatabase<'postgres'> {
  return db.dialect === 'postgres';
}
