/**
 * When an idle relay looks at the outbox again.
 *
 * A notification costs its publisher a statement, and a busy relay needs none. So publishers notify only while `notify_until`
 * says so, and a relay that shares the listener of its pool asks for that only while it is idle:
 *
 *     unconnected ──listens──▶ polling ──finds nothing for a while──▶ asking ──the database has it──▶ notified
 *                                 ▲                                                                      │
 *                                 └────────── many notifications in a second, or a relay says so ────────┘
 *
 * The loss of the listener leads back to `unconnected`, in which the relay polls too.
 * A change stream takes the same states: asking opens it, and it is closed while publishers are busy.
 *
 * Notifications are only hints. A relay that misses one finds the message with its next poll.
 */
import type { Runtime, Timer } from '@quorate/runtime';
import { IdleClock } from '@quorate/runtime/internal';
import { LOCAL_HINT, REST_MS, type SharedListener } from '@quorate/sql/internal';
import { Hint } from '../../messages/hints.js';
import type { Failures } from '../options/failures.js';
import { CrowdClock } from './crowd-clock.js';
import { MIN_POLL_MS } from './pages.js';
import type { NotificationListener } from '../options/relay-options.js';
import type { ChangeFeed } from '../../store-contracts/relay-stores.js';

/** A relay whose pauses have grown to this length counts as idle. */
const IDLE_PAUSE_MS = 40;
/** The time in which hints are counted; see `ChangeFeed.busyHints`. */
const COUNTED_MS = 500;
/** The most commits of its own pool in that time for which a relay polls at once. More of them are cheaper in pages. */
const MAX_LOCAL_HINTS = 200;
/** How long the relays poll after they found publishers busy, before one asks for notifications again. */
const BUSY_MS = 2_000;
/** The polls for a commit that is near. Each pause is half of the time so far, up to `longestMs`. */
const SOON = { firstMs: 1, longestMs: 1_000, untilMs: 30_000 };

/** The settings of a relay that its wake-ups depend on. */
export interface WakeUpSettings {
  readonly runtime: Runtime;
  readonly failures: Pick<Failures, 'error'>;
  readonly leaseMs: number;
  readonly pollMs: number;
  readonly listener: NotificationListener | undefined;
  readonly sleepAfterMs: number;
  readonly listensItself: boolean;
}

/** The pauses of a relay, and the listener that cuts them short. */
export class WakeUps {
  /** Says when the relay may give up its partitions and sleep. */
  readonly idle: Pick<IdleClock, 'stir' | 'isSleepy' | 'sleepMs'>;
  readonly #settings: WakeUpSettings;
  readonly #changes: ChangeFeed;
  readonly #sharedListener: SharedListener | undefined;
  readonly #wake: () => void;
  #commitPoll: { readonly timer: Timer; readonly waitedMs: number } | undefined;
  #stopListening: (() => Promise<void>) | undefined;
  #isClosed = false;
  #state: 'unconnected' | 'polling' | 'asking' | 'notified' = 'unconnected';
  #askAt = 0;
  #recent = { since: 0, count: 0, local: 0 };
  /** Until this time the commits of its own pool are too many to poll for each. */
  #pagesUntil = 0;
  #pauseMs = MIN_POLL_MS;
  /** The time of the last message, hint, retry or request for notifications. */
  #quietSince = 0;

  constructor(settings: WakeUpSettings, changes: ChangeFeed, wake: () => void) {
    this.#settings = settings;
    this.#changes = changes;
    this.#wake = wake;
    const { runtime, listensItself, sleepAfterMs } = settings;
    const sharedListener = listensItself ? changes.sharedListener : undefined;
    this.#sharedListener = sharedListener;
    this.idle =
      sharedListener === undefined
        ? new IdleClock(runtime, sleepAfterMs)
        : new CrowdClock(runtime, {
            restMs: () => (this.#state === 'notified' ? sharedListener.restMs : 0),
            request: (forMs) => this.#request(forMs),
            wake,
          });
  }

  /** Whether a heartbeat should keep the publishers notifying. */
  get wantsNotifications(): boolean {
    return this.#settings.listener !== undefined || this.#state === 'notified';
  }

  /** Whether it has a listener or a change stream of its own, whether or not it has asked for notifications. */
  get isListening(): boolean {
    return this.#state !== 'unconnected';
  }

  get isNotified(): boolean {
    return this.#state === 'notified';
  }

  /** Without notifications the relay is slower but just as correct, so nothing waits for them. Never rejects. */
  async listen(): Promise<void> {
    const { listener, listensItself, failures } = this.#settings;
    const { channel } = this.#changes;
    if (this.#isClosed) return;
    if (channel === undefined) {
      if (listensItself) this.#state = 'polling';
      return;
    }
    this.#stopListening = this.#sharedListener?.subscribe(channel, {
      onHint: (hint) => this.#onRequestedHint(hint),
      onListening: (isListening) => this.#onListening(isListening),
      onError: (error) => failures.error('listen', error),
    });
    if (listener !== undefined) await this.#listenThrough(listener, channel);
  }

  async #listenThrough(listener: NotificationListener, channel: string): Promise<void> {
    // A listener of the user's may pass anything.
    const onHint = (hint?: unknown): void => this.#onHint(typeof hint === 'string' ? hint : undefined);
    try {
      const stop = await listener.listen(channel, onHint, { missed: this.#wake });
      if (this.#isClosed) await stop();
      else this.#stopListening = stop;
      // There were no notifications of earlier commits.
      this.#wake();
    } catch (error) {
      this.#settings.failures.error('listen', error);
    }
  }

  /** The pause after a page that was not full. It doubles while pages are empty, and begins anew when messages came unannounced. */
  pauseAfter(fetched: number, wasWoken = false): number {
    const { runtime, pollMs } = this.#settings;
    const now = runtime.monotonic();
    if (fetched > 0) {
      this.stayAlert(0);
      this.#stopPollsForCommit();
    }
    // A transaction that published before the request does not notify, however late it commits. So pauses grow slowly.
    const longestMs =
      this.#state === 'notified' ? Math.max(pollMs, Math.min(REST_MS, (now - this.#quietSince) / 4)) : pollMs;
    if (fetched === 0) this.#pauseMs = Math.min(longestMs, this.#pauseMs * 2);
    else
      this.#pauseMs =
        wasWoken && this.isListening ? Math.min(pollMs, Math.max(MIN_POLL_MS, this.#pauseMs)) : MIN_POLL_MS;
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
    this.#changes.close();
    this.#state = 'unconnected';
    this.#stopPollsForCommit();
    this.idle.stir();
    await this.#stopListening?.();
  }

  #onListening(isListening: boolean): void {
    const wasNotified = this.#state === 'notified';
    this.#state = isListening ? 'polling' : 'unconnected';
    if (wasNotified || isListening) this.#wake();
  }

  /** Counts the notifications that this relay has asked for, and turns them off when there are many. */
  #onRequestedHint(hint: string): void {
    const now = this.#settings.runtime.monotonic();
    if (now - this.#recent.since > COUNTED_MS) this.#recent = { since: now, count: 0, local: 0 };
    if (hint === LOCAL_HINT) {
      if (++this.#recent.local > MAX_LOCAL_HINTS) this.#pagesUntil = now + COUNTED_MS;
      // A relay that reads a page every few milliseconds needs no hint.
      if (now >= this.#pagesUntil || this.#pauseMs > MIN_POLL_MS) this.#onHint(hint);
      if (now < this.#pagesUntil) this.#pauseMs = MIN_POLL_MS;
      return;
    }
    const isBusy = ++this.#recent.count === this.#changes.busyHints;
    if (isBusy) this.#changes.pause();
    if ((isBusy || hint === Hint.off) && this.#state !== 'unconnected') {
      this.#state = 'polling';
      this.#askAt = now + BUSY_MS;
      this.#pauseMs = MIN_POLL_MS;
    }
    this.#onHint(hint);
  }

  #onHint(hint = ''): void {
    this.stayAlert(0);
    if (hint.startsWith(Hint.soon)) this.#pollForCommit(0);
    else this.#wake();
  }

  #pollForCommit(waitedMs: number): void {
    // A first poll is not put off by the hints that follow.
    if (this.#isClosed || this.#commitPoll?.waitedMs === 0) return;
    this.#commitPoll?.timer.cancel();
    const pauseMs = Math.max(SOON.firstMs, Math.min(SOON.longestMs, waitedMs / 2));
    const timer = this.#settings.runtime.setTimer(pauseMs, () => {
      this.#commitPoll = undefined;
      if (waitedMs < SOON.untilMs) this.#pollForCommit(waitedMs + pauseMs);
      this.#wake();
    });
    this.#commitPoll = { timer, waitedMs };
  }

  #stopPollsForCommit(): void {
    this.#commitPoll?.timer.cancel();
    this.#commitPoll = undefined;
  }

  async #ask(): Promise<void> {
    const { runtime } = this.#settings;
    this.#state = 'asking';
    this.#askAt = runtime.monotonic() + BUSY_MS;
    const answer = await this.#request(this.#settings.leaseMs).catch(() => undefined);
    if ((this.#state as string) !== 'asking') return;
    if (answer === false) return this.close();
    this.#state = answer === undefined ? 'polling' : 'notified';
    this.stayAlert(0);
  }

  /** Resolves with false if the database will never notify. */
  #request(forMs: number): Promise<boolean> {
    return this.#changes.open(
      () => this.#onRequestedHint(Hint.committed),
      () => this.#onRequestedHint(Hint.off),
      forMs,
    );
  }
}
