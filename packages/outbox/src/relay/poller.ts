/** Decides when a started relay reads its next page. */
import type { Health } from '@quorate/runtime';
import { type Loop, startLoop, type Turn } from '@quorate/runtime/internal';
import type { Judged } from '../store-contracts/relay-store.js';
import { BACKED_UP_MS } from './delivery/call-queue.js';
import type { Pipeline, PipelineParts } from './pipeline.js';
import { MIN_POLL_MS, SEARCH_PAUSE_FACTOR } from './reading/pages.js';
import type { WakeUps } from './reading/wake-ups.js';

/** How late a scheduled message may be when the relay is never idle. */
const MAX_LATE_MS = 200;
/** How often a relay that is notified of scheduled messages asks for them all the same. */
const NOTIFIED_DUE_MS = 1_000;

/** The result of a poll. */
export interface Poll {
  readonly pauseMs: number;
  readonly maySleep?: true;
}

/** The parts that a poller uses. */
export interface PollerParts<T extends object> extends Pick<
  PipelineParts<T>,
  'settings' | 'stores' | 'leases' | 'pauses' | 'limited' | 'inFlight' | 'queue'
> {
  readonly pipeline: Pipeline<T>;
  readonly wakeUps: WakeUps;
  readonly idle: WakeUps['idle'];
}

/** The loop that feeds a relay's pipeline. */
export class Poller<T extends object> {
  readonly #parts: PollerParts<T>;
  #loop: Loop | undefined;
  /** Whether nothing is read because too much is in flight. */
  #isBackedUp = false;
  /** Whether verdicts were written since the last page. */
  #hasSettled = false;
  /** Whether somebody has woken the relay since the last page began. */
  #isWoken = false;
  #lookedForDueAt = -Infinity;
  #nextDueAt = Infinity;
  #searchAt = 0;

  constructor(parts: PollerParts<T>) {
    this.#parts = parts;
  }

  /** Each `turn` calls {@link poll}, if the relay's state allows it, and returns the delay until the next. */
  start(turn: (turn: Turn) => Promise<number>): void {
    const { settings, wakeUps, limited } = this.#parts;
    const { runtime, timeoutMs, failures } = settings;
    void wakeUps.listen();
    this.#loop = startLoop({
      runtime,
      what: 'fetching messages',
      // A page takes several statements, and each has its own deadline.
      turnTimeoutMs: 4 * timeoutMs,
      turn,
      report(error) {
        failures.error('fetch', error);
      },
    });
    limited.start(() => wakeUps.wantsNotifications);
  }

  async stop(): Promise<void> {
    await this.#loop?.stop(Infinity);
  }

  health(): Health | undefined {
    return this.#loop?.health();
  }

  wake(): void {
    const { idle, limited } = this.#parts;
    this.#isWoken = true;
    idle.stir();
    this.#loop?.wake();
    limited.wake();
  }

  /** A commit is near. */
  expect(isAsleep: boolean): void {
    const { idle, wakeUps, limited } = this.#parts;
    idle.stir();
    if (wakeUps.expect() || isAsleep) this.#loop?.wake(1);
    if (!wakeUps.wantsNotifications) limited.wake(MIN_POLL_MS);
  }

  /** Calls have ended, and their verdicts are about to be written. */
  onJudged(judged: readonly Judged<T>[]): void {
    const { idle, wakeUps } = this.#parts;
    idle.stir();
    for (const { verdict } of judged) wakeUps.stayAlert(verdict.do === 'retry' ? verdict.delayMs : 0);
  }

  /** Verdicts were written or a slot is free, so there is room for more messages. */
  onRoom(): void {
    const { pipeline, wakeUps, limited } = this.#parts;
    this.#hasSettled = true;
    if (this.#isBackedUp) this.#loop?.wake();
    else if (pipeline.mayFreeMessages || !wakeUps.isListening) this.#loop?.wake(MIN_POLL_MS);
    if (limited.hasMessages) limited.wake();
  }

  /** Reads one page. There is no pause while pages come back full, then a growing one, and after `sleepAfterMs` the relay may sleep. */
  async poll(signal: AbortSignal): Promise<Poll> {
    const { pipeline, queue } = this.#parts;
    const refilled = await pipeline.refill(signal);
    const result = await this.#pollOrdinary(signal);
    // A read of a few keys may have left slots free.
    return refilled > 0 && queue.hasFreeBacklog ? { pauseMs: 0 } : result;
  }

  async #pollOrdinary(signal: AbortSignal): Promise<Poll> {
    const { settings, pipeline, pauses, inFlight, wakeUps, idle } = this.#parts;
    const { pollMs, runtime, handlers } = settings;
    const page = pipeline.nextPage();
    // Each write of verdicts wakes the loop. Calls that hang write nothing.
    const patienceMs = Math.min(pollMs, BACKED_UP_MS);
    this.#isBackedUp = page === undefined;
    if (page === undefined) return { pauseMs: patienceMs };
    // A publisher of batches does not name its topics, so it has to search past the paused ones.
    const isSearch = page.withoutTopics.length > 0 || (handlers === undefined && pauses.topics.size > 0);
    const begunAt = runtime.monotonic();
    if (isSearch && begunAt < this.#searchAt)
      return { pauseMs: Math.min(patienceMs, this.#searchAt - begunAt) };

    const wasWoken = this.#isWoken;
    this.#isWoken = false;
    const fetched = await pipeline.deliverPage(page, signal);
    const isFull = fetched === page.limit;
    const now = runtime.monotonic();
    if (isSearch && !isFull) this.#searchAt = now + SEARCH_PAUSE_FACTOR * (now - begunAt);
    // Each write of verdicts causes a poll, so a busy relay has many pages that are not full.
    const isFed = this.#hasSettled || (wasWoken && wakeUps.isListening);
    const isBusy = isFull || (isFed && inFlight.messages > 0 && now < this.#nextDueAt);
    this.#hasSettled = false;
    const isTold = wakeUps.isNotified && !wasWoken && now < this.#nextDueAt;
    const lookForDueAt = this.#lookedForDueAt + (isBusy ? MAX_LATE_MS : isTold ? NOTIFIED_DUE_MS : 0);
    if (now >= lookForDueAt) await this.deliverDue();
    else if (!isFull) this.#loop?.wake(Math.min(isBusy ? lookForDueAt : Infinity, this.#nextDueAt) - now);
    if (isFull) return { pauseMs: 0 };
    const pauseMs = wakeUps.pauseAfter(fetched, wasWoken);
    if (idle.isSleepy && inFlight.messages === 0) return { pauseMs, maySleep: true };
    return { pauseMs: isSearch ? Math.min(patienceMs, pauseMs) : pauseMs };
  }

  /** Puts scheduled messages that are due into the outbox, and sees to it that the next one is not late. */
  async deliverDue(): Promise<number | undefined> {
    const { settings, stores, leases, limited } = this.#parts;
    const dueMs = await stores.messages.deliverDue(leases.usable().map(({ partition }) => partition));
    if (dueMs !== undefined) this.#loop?.wake(dueMs);
    if (dueMs === 0) limited.wake();
    this.#lookedForDueAt = settings.runtime.monotonic();
    this.#nextDueAt = settings.runtime.monotonic() + (dueMs ?? Infinity);
    return dueMs;
  }

  /** Messages that wait for a limit are due with its next slot, and those of a resting topic at the end of its pause. */
  async nextDueMs(): Promise<number> {
    const { settings, stores, limited, queue } = this.#parts;
    const { closed, dueMs } = limited.waits();
    const resting = queue.backedUp.filter((topic) => queue.restMs(topic) > 0);
    const waiting = new Set([...closed, ...resting]);
    const open = settings.topics()?.filter((topic) => !waiting.has(topic)) ?? null;
    return Math.min(dueMs, ...resting.map((topic) => queue.restMs(topic)), await stores.nextDueMs(open));
  }
}
