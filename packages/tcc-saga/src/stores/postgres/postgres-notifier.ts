import type { Runtime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { channelOf, type SharedListener } from '@quorate/sql/internal';
import { inBothFormats, type Notifier, type Versioned } from '../store.js';

const ALERT_MS = 10_000;
/** The least time between two notifications of a process. */
const ANNOUNCE_MS = 2_000;

/** The channel and the word are those of `notifications.ts`. */
const ANNOUNCE = `select pg_notify('quorate_saga_news', 'due')::text as sent`;
/** A lease counts too, so that its end is not missed if its holder dies. */
const DUE_SOON = `select 1 as due from saga_instance
  where ended_at is null and next_run_at <= statement_timestamp() + $3::float8 * interval '1 millisecond'
    and (definition, version) in (select * from unnest($1::text[], $2::integer[]))
  order by next_run_at limit 1`;

/**
 * Lets an idle coordinator on PostgreSQL poll less often.
 *
 *     alert ──no work for ALERT_MS, and none is due soon──▶ resting
 *       ▲                                                      │
 *       └── work, a notification, or the listener is lost ─────┘
 *
 * An alert coordinator polls as usual. A process that makes a saga due for others notifies them, outside of its transaction,
 * because PostgreSQL commits transactions that notify only one after the other. One notification keeps everybody alert for a while,
 * so it may come before the commit, and a busy process sends only a few.
 *
 * Notifications are only hints. A coordinator that misses one finds the saga after at most `restMs`.
 */
export class PostgresNotifier implements Notifier {
  readonly #db: SqlDatabase;
  readonly #runtime: Runtime;
  readonly #listener: SharedListener;
  #unsubscribe: (() => Promise<void>) | undefined;
  #isListening = false;
  #isClosed = false;
  #restAt = 0;
  #announceAt = 0;
  #announced: Promise<unknown> | undefined;
  /** Set while the coordinator rests. */
  #wake: (() => void) | undefined;

  constructor(db: SqlDatabase, runtime: Runtime, listener: SharedListener) {
    this.#db = db;
    this.#runtime = runtime;
    this.#listener = listener;
    this.markActive();
  }

  get restMs(): number {
    return this.#listener.restMs;
  }

  /** Notifies the coordinators that rest, unless it has just done so. Never rejects. */
  async announce(): Promise<void> {
    const now = this.#runtime.monotonic();
    if (now < this.#announceAt) return;
    this.#announceAt = now + ANNOUNCE_MS;
    this.#announced = this.#db.query(ANNOUNCE, [], { urgent: true }).catch(() => (this.#announceAt = 0));
    await this.#announced;
  }

  async flush(): Promise<void> {
    await this.#announced;
  }

  markActive(): void {
    this.#restAt = this.#runtime.monotonic() + ALERT_MS;
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  async maySkipPolls(
    definitions: readonly Versioned[],
    leaseMs: number,
    wake: () => void,
    onError?: (error: unknown) => void,
  ): Promise<boolean> {
    this.#wake = undefined;
    if (definitions.length === 0 || this.#isClosed || this.#runtime.monotonic() < this.#restAt) return false;
    this.#unsubscribe ??= this.#subscribe(wake, (error) => onError?.(error));
    if (!this.#isListening) return false;
    const wanted = inBothFormats(definitions);
    const values = [
      wanted.map((one) => one.name),
      wanted.map((one) => one.version),
      leaseMs + ALERT_MS + this.restMs,
    ];
    // After a failure, the polls that follow notice the cure as early as usual.
    const { rows } = await this.#db.query(DUE_SOON, values).catch((error: unknown) => {
      this.markActive();
      throw error;
    });
    if (rows.length > 0) this.markActive();
    if (this.#runtime.monotonic() >= this.#restAt) this.#wake = wake;
    return this.#wake !== undefined;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#unsubscribe?.();
  }

  #subscribe(wake: () => void, onError: (error: unknown) => void): () => Promise<void> {
    return this.#listener.subscribe(channelOf(this.#db, 'quorate_saga_news'), {
      onError,
      onHint: (hint) => {
        if (hint === 'due') this.markActive();
      },
      onListening: (isListening) => {
        this.#isListening = isListening;
        // Others may have notified just before, and rely on that for a while.
        this.markActive();
        if (isListening) wake();
      },
    });
  }
}
