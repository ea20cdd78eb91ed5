import { Alarm, backoff, drainOption } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { InFlight } from './core/delivery.js';
import { Courier } from './courier.js';
import { RelayStateError } from './errors.js';
import { LeaseKeeper } from './leases.js';
import type { Topics } from './message.js';
import { type RelayOptions, type RelaySettings, relaySettings } from './relay-options.js';
import { PlainRelayStore } from './plain-relay-store.js';
import { PostgresRelayStore } from './postgres-relay-store.js';
import { prunePublished } from './published-messages.js';
import type { Fetched, RelayStore } from './relay-store.js';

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
export interface Relay extends AsyncDisposable {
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
  /**
   * Fetches no more, lets the calls under way end, aborts their signals after `drainMs` milliseconds (default 5_000),
   * and gives the partitions up, so that other relays go on at once. Never rejects: if the database cannot be told, the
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

class OutboxRelay<T extends object> implements Relay {
  readonly #settings: RelaySettings<T>;
  readonly #store: RelayStore<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #courier: Courier<T>;
  readonly #leases: LeaseKeeper<T>;
  readonly #alarm: Alarm;
  readonly #closing = new AbortController();
  #state: Exclude<RelayStatus['state'], 'paused'> = 'new';
  #paused = false;
  #loop: Promise<void> | undefined;
  #pruning: Promise<void> | undefined;
  #closed: Promise<void> | undefined;
  #stopListening: (() => Promise<void>) | undefined;
  /** Whether nothing is fetched because too much is in flight. */
  #full = false;
  /** The partition that the last full page ended with: the next page begins after it. */
  #lastPartition = -1;
  #lookForDueAt = 0;

  constructor(settings: RelaySettings<T>) {
    this.#settings = settings;
    const { db } = settings;
    this.#store = isPostgres(db)
      ? new PostgresRelayStore<T>({ ...settings, db })
      : new PlainRelayStore<T>({ ...settings, db });
    this.#inFlight = new InFlight(settings.shape);
    this.#alarm = new Alarm(settings.runtime);
    this.#courier = new Courier(settings, this.#store, this.#inFlight, () => {
      if (this.#full) this.#alarm.ring();
      else this.#alarm.ringWithin(MIN_POLL_MS);
      this.#leases.releaseDrained().catch((error: unknown) => {
        this.#settings.failures.error('settle', error);
      });
    });
    this.#leases = new LeaseKeeper(this.#store, settings, {
      busy: (partition) => this.#inFlight.holds(partition),
      acquired: () => {
        this.#alarm.ring();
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
    try {
      await this.#store.check();
      await this.#store.buryRelays();
      await this.#leases.start(options.signal);
    } catch (error) {
      await this.close();
      throw error;
    }
    void this.#listen();
    this.#loop = this.#run();
    if (this.#settings.keepPublishedMs > 0)
      this.#pruning = prunePublished(this.#settings, this.#closing.signal);
  }

  wake(): void {
    this.#alarm.ring();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#alarm.ring();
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
    const begun = this.#state !== 'new';
    this.#state = 'closing';
    this.#closing.abort();
    this.#alarm.ring();
    try {
      await this.#stopListening?.();
      await this.#loop;
      await this.#courier.close(drainMs);
      if (begun) await this.#leases.stop();
    } catch (error) {
      this.#settings.failures.error('close', error);
    }
    await this.#pruning;
    this.#state = 'closed';
  }

  /** Without notifications the relay is slower but just as correct, so nothing waits for them. */
  async #listen(): Promise<void> {
    try {
      const wake = (): void => {
        this.wake();
      };
      const stop = await this.#settings.listener?.listen('quorate_outbox', wake, { missed: wake });
      if (this.#state !== 'running') await stop?.();
      else this.#stopListening = stop;
      // There were no notifications of earlier commits.
      this.wake();
    } catch (error) {
      this.#settings.failures.error('listen', error);
    }
  }

  /** One page after the other while they come back full, then with growing delays. */
  async #run(): Promise<void> {
    const { pollMs, runtime } = this.#settings;
    const failures = backoff(runtime, { minMs: 50, maxMs: 2_000 });
    let delayMs = MIN_POLL_MS;
    while (this.#state === 'running') {
      if (this.#paused) {
        await this.#alarm.wait();
        continue;
      }
      if (!this.#courier.hungry) {
        // The courier rings when it has written something down.
        this.#full = true;
        await this.#alarm.wait(pollMs);
        this.#full = false;
        continue;
      }
      try {
        const fetched = await this.#fetch();
        failures.reset();
        const isFull = fetched === this.#settings.batchSize;
        if (!isFull || runtime.monotonic() >= this.#lookForDueAt) await this.#deliverDue();
        if (isFull) continue;
        delayMs = fetched > 0 ? MIN_POLL_MS : Math.min(pollMs, delayMs * 2);
      } catch (error) {
        this.#settings.failures.error('fetch', error);
        delayMs = failures.nextMs();
      }
      await this.#alarm.wait(delayMs);
    }
  }

  /** Puts scheduled messages that are due into the outbox, and sees to it that the next one is not late. */
  async #deliverDue(): Promise<void> {
    const dueMs = await this.#store.deliverDue(this.#leases.usable());
    if (dueMs !== undefined) this.#alarm.ringWithin(Math.max(0, dueMs));
    this.#lookForDueAt = this.#settings.runtime.monotonic() + MAX_LATE_MS;
  }

  /**
   * Reads a page and passes on the messages that are still ours when it arrives. Returns the number of rows in the
   * page.
   */
  async #fetch(): Promise<number> {
    const usable = this.#leases.usable().sort((a, b) => a - b);
    if (usable.length === 0) return 0;
    const first = usable.findIndex((partition) => partition > this.#lastPartition);
    const turn = first > 0 ? [...usable.slice(first), ...usable.slice(0, first)] : usable;
    const page = await this.#store.fetch(
      { partitions: turn, keysInFlight: this.#inFlight.keyHashes(), limit: this.#settings.batchSize },
      new Map(this.#leases.held),
    );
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
