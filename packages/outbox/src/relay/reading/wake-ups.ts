/**
 * When an idle relay looks at the outbox again.
 *
 * PostgreSQL lets transactions that notify commit only one after the other. So publishers notify only while `notify_until`
 * says so, and a relay that has a listener of its own asks for that only while it is idle:
 *
 *     polling ──finds nothing for a while──▶ asking ──the database has it──▶ notified
 *        ▲                                                                      │
 *        └────────── many notifications in a second, or a relay says so ────────┘
 *
 * A change stream takes the same states: asking opens it, and it is closed while publishers are busy.
 *
 * Notifications are only hints. A relay that misses one finds the message with its next poll.
 */
import type { Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { channelOf, type OpenListener, type OwnListener } from '@quorate/sql/internal';
import type { EventDatabase } from '../../database/event-database.js';
import { hasStores } from '../../store-contracts/event-stores.js';
import type { Failures } from '../options/failures.js';
import { MIN_POLL_MS } from './pages.js';
import type { NotificationListener } from '../options/relay-options.js';
import type { ChangeFeed } from '../../store-contracts/relay-stores.js';

/** The longest pause of a relay that is notified. */
export const NOTIFIED_POLL_MS = 5_000;
/** A relay whose pauses have grown to this length counts as idle. */
const IDLE_PAUSE_MS = 40;
/** Fewer notifications than a slow disk commits, one after the other, in the same time. */
const BUSY = { notifications: 40, withinMs: 500 };
/** How long the relays poll after they found publishers busy, before one asks for notifications again. */
const REST_MS = 2_000;
/** The payload by which a relay tells the others that publishers no longer notify. */
const OFF = 'off';

/** Returns a row unless the server allows two-phase commit, because a transaction that has notified cannot be prepared. */
const ASK = `with allowed as (select where current_setting('max_prepared_transactions') = '0'),
  asked as (
    update outbox_settings set notify_until = clock_timestamp() + 2 * $1::float8 * interval '1 millisecond'
    from allowed where notify_until < clock_timestamp() + $1::float8 * interval '1 millisecond'
  )
  select 1 as allowed from allowed`;
const TURN_OFF = `update outbox_settings set notify_until = '-infinity' where notify_until > clock_timestamp()
  returning pg_notify('quorate_outbox', '${OFF}')::text as sent`;

/** The settings of a relay that its wake-ups depend on. */
export interface WakeUpSettings {
  readonly db: SqlDatabase<Dialect> | EventDatabase;
  readonly runtime: Runtime;
  readonly failures: Pick<Failures, 'error'>;
  readonly leaseMs: number;
  readonly pollMs: number;
  readonly listener: NotificationListener | undefined;
  readonly openListener: OpenListener | undefined;
  readonly changes?: ChangeFeed | undefined;
}

/** The pauses of a relay, and the listener that cuts them short. */
export class WakeUps {
  readonly #settings: WakeUpSettings;
  readonly #wake: () => void;
  #own: OwnListener | undefined;
  #stopListening: (() => Promise<void>) | undefined;
  #isClosed = false;
  #state: 'deaf' | 'polling' | 'asking' | 'notified' = 'deaf';
  #askAt = 0;
  #heard = { since: 0, count: 0 };
  #pauseMs = MIN_POLL_MS;
  /** The time of the last message, retry or request for notifications. */
  #quietSince = 0;

  constructor(settings: WakeUpSettings, wake: () => void) {
    this.#settings = settings;
    this.#wake = wake;
  }

  /** Whether a heartbeat should keep the publishers notifying. */
  get wantsNotifications(): boolean {
    return this.#settings.listener !== undefined || this.#state === 'notified';
  }

  /** Without notifications the relay is slower but just as correct, so nothing waits for them. Never rejects. */
  async listen(): Promise<void> {
    const { db, listener, openListener, failures, changes } = this.#settings;
    if (changes !== undefined && !this.#isClosed) this.#state = 'polling';
    if (hasStores(db)) return;
    const channel = channelOf(db, 'quorate_outbox');
    try {
      if (openListener !== undefined) await this.#listenItself(openListener, channel);
      const stop = await listener?.listen(channel, this.#wake, { missed: this.#wake });
      if (this.#isClosed) await stop?.();
      else this.#stopListening = stop;
      // There were no notifications of earlier commits.
      this.#wake();
    } catch (error) {
      failures.error('listen', error);
    }
  }

  /** The pause after a page that was not full. It doubles while pages are empty. */
  pauseAfter(fetched: number): number {
    const { runtime, pollMs } = this.#settings;
    const now = runtime.monotonic();
    if (fetched > 0) this.stayAlert(0);
    // A transaction that published before the request does not notify, however late it commits. So pauses grow slowly.
    const longestMs =
      this.#state === 'notified'
        ? Math.max(pollMs, Math.min(NOTIFIED_POLL_MS, (now - this.#quietSince) / 4))
        : pollMs;
    this.#pauseMs = fetched > 0 ? MIN_POLL_MS : Math.min(longestMs, this.#pauseMs * 2);
    if (this.#state === 'polling' && this.#pauseMs >= IDLE_PAUSE_MS && now >= this.#askAt) void this.#ask();
    return this.#pauseMs;
  }

  /** Keeps the pauses short for `ms`, because something becomes due that no publisher notifies of, such as a retry. */
  stayAlert(ms: number): void {
    this.#quietSince = Math.max(this.#quietSince, this.#settings.runtime.monotonic() + ms);
  }

  /** A commit is near. Returns whether the pauses begin anew, because nothing else would tell the relay of it. */
  expect(): boolean {
    if (this.wantsNotifications || this.#pauseMs <= MIN_POLL_MS) return false;
    this.#pauseMs = 0.5;
    return true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#state = 'deaf';
    await Promise.all([this.#stopListening?.(), this.#own?.close(), this.#settings.changes?.close()]);
  }

  /** Nobody asked for this listener, so its failures are not reported: the relay polls, and notices an outage by itself. */
  async #listenItself(open: OpenListener, channel: string): Promise<void> {
    const enter = (state: 'deaf' | 'polling'): void => {
      if (this.#isClosed) return;
      const wasNotified = this.#state === 'notified';
      this.#state = state;
      if (wasNotified || state === 'polling') this.#wake();
    };
    const missed = (): void => {
      enter('polling');
    };
    const hear = (payload: string): void => {
      this.#hear(payload);
    };
    const own = (this.#own = open(this.#settings.runtime, () => {
      enter('deaf');
    }));
    // A transaction pooler swallows notifications.
    await own.listen(channel, hear, { missed }).then(missed, () => own.close());
  }

  #hear(payload: string): void {
    const now = this.#settings.runtime.monotonic();
    if (now - this.#heard.since > BUSY.withinMs) this.#heard = { since: now, count: 0 };
    const isBusy = ++this.#heard.count === BUSY.notifications;
    const { db, changes } = this.#settings;
    if (isBusy) void (hasStores(db) ? changes?.close() : db.query(TURN_OFF).catch(() => undefined));
    if ((isBusy || payload === OFF) && this.#state !== 'deaf') {
      this.#state = 'polling';
      this.#askAt = now + REST_MS;
      this.#pauseMs = MIN_POLL_MS;
    }
    this.#wake();
  }

  async #ask(): Promise<void> {
    const { runtime } = this.#settings;
    this.#state = 'asking';
    this.#askAt = runtime.monotonic() + REST_MS;
    const answer = await this.#request().catch(() => undefined);
    if ((this.#state as string) !== 'asking') return;
    if (answer === false) return this.close();
    this.#state = answer === undefined ? 'polling' : 'notified';
    this.stayAlert(0);
  }

  /** Resolves with false if the database will never notify. */
  async #request(): Promise<boolean> {
    const { db, leaseMs, changes } = this.#settings;
    if (!hasStores(db)) return (await db.query(ASK, [leaseMs])).rows.length > 0;
    const hear = (): void => {
      this.#hear('');
    };
    const lost = (): void => {
      this.#hear(OFF);
    };
    return (await changes?.open(hear, lost)) ?? false;
  }
}
