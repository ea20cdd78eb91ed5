import { type Health, InvalidOptionError, type Runtime, type Timer } from '@quorate/runtime';
import { HealthTracker, isOutage } from '@quorate/runtime/internal';
import { DeadlockError, LockClosedError } from './errors.js';
import type { BackendFailedEvent } from './events.js';

/** The pause between probes of a backend that has failed. */
const PROBE_MS = 1_000;

/** Calls whose outcomes are recorded like those of any other. */
interface Probes {
  /** Shows whether the backend answers. */
  readonly reach: (() => Promise<unknown>) | undefined;
  /** Shows whether it grants locks. A server that is full, read-only or lacks a grant answers all the same. */
  readonly claim: () => Promise<unknown>;
}

/**
 * The health of a backend, from the outcomes of its calls. Locks make no calls while they are idle, and a service that is not
 * ready gets no requests. So a backend that has failed is probed until it answers, provided that somebody asks for its health.
 */
export class BackendHealth {
  readonly #tracker: HealthTracker;
  readonly #runtime: Runtime;
  readonly #probes: Probes;
  /** Whether the backend answered the last claim with an error. Only another claim shows that this is over. */
  #refusesClaims = false;
  #isWatched = false;
  /** Set from the pause before a probe until its end. */
  #timer: Timer | undefined;

  constructor(runtime: Runtime, probes: Probes) {
    this.#tracker = new HealthTracker(runtime);
    this.#runtime = runtime;
    this.#probes = probes;
  }

  succeeded(call: BackendFailedEvent['call']): void {
    if (!this.#tracker.hasProblems || (this.#refusesClaims && call !== 'claim')) return;
    this.#refusesClaims = false;
    this.#tracker.succeeded();
  }

  failed(call: BackendFailedEvent['call'], error: unknown): void {
    // These say nothing about the backend.
    if (
      error instanceof InvalidOptionError ||
      error instanceof DeadlockError ||
      error instanceof LockClosedError
    )
      return;
    if (call === 'claim') this.#refusesClaims = !isOutage(error);
    this.#tracker.failed(error);
    this.#probeLater();
  }

  health(): Health {
    this.#isWatched = true;
    this.#probeLater();
    return this.#tracker.health();
  }

  close(): void {
    this.#timer?.cancel();
    this.#tracker.stopped();
  }

  #probeLater(): void {
    if (this.#timer !== undefined || !this.#tracker.hasProblems || !this.#isWatched) return;
    const again = (): void => {
      this.#timer = undefined;
      this.#probeLater();
    };
    this.#timer = this.#runtime.setTimer(PROBE_MS, () => {
      const { reach, claim } = this.#probes;
      if (this.#tracker.hasProblems) (this.#refusesClaims ? claim : (reach ?? claim))().then(again, again);
      else again();
    });
  }
}
