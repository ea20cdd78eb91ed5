/**
 * Lets the idle relays of many schemas on one pool sleep, because their leases and polls would add up. Such a relay gives up its
 * partitions as with `sleepAfterMs`. A notification wakes it, and this clock polls for the case that one was missed.
 */
import type { Runtime, Timer } from '@quorate/runtime';
import { IdleClock } from '@quorate/runtime/internal';
import { REST_MS } from '@quorate/sql/internal';

const SLEEP_AFTER_MS = 10_000;

/** The relay's wake-ups, as the clock sees them. */
export interface Notifications {
  /** The pause between two polls of a sleeping relay; 0 unless it is notified. */
  readonly restMs: () => number;
  /** Has the publishers notify for so long. Resolves with false if they never will. */
  readonly request: (forMs: number) => Promise<boolean>;
  readonly wake: () => void;
}

/** See the top of this file. */
export class CrowdClock {
  readonly #runtime: Runtime;
  readonly #notifications: Notifications;
  readonly #idle: IdleClock;
  #nextPoll: Timer | undefined;

  constructor(runtime: Runtime, notifications: Notifications) {
    this.#runtime = runtime;
    this.#notifications = notifications;
    this.#idle = new IdleClock(runtime, SLEEP_AFTER_MS);
  }

  stir(): void {
    this.#idle.stir();
    this.#nextPoll?.cancel();
  }

  get isSleepy(): boolean {
    return this.#idle.isSleepy && this.#notifications.restMs() > REST_MS;
  }

  /** As that of `IdleClock`. */
  async sleepMs(nextDueMs: () => Promise<number>): Promise<number> {
    const { request, wake } = this.#notifications;
    const restMs = this.#notifications.restMs();
    const sleepMs = this.isSleepy && (await request(2 * restMs)) ? await this.#idle.sleepMs(nextDueMs) : 0;
    const poll = async (): Promise<void> => {
      // A relay that is awake reports the failure.
      if ((await this.sleepMs(nextDueMs).catch(() => 0)) < restMs) wake();
    };
    this.#nextPoll?.cancel();
    if (sleepMs > restMs) this.#nextPoll = this.#runtime.setTimer(restMs, () => void poll());
    return sleepMs;
  }
}
