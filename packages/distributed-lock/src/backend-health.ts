import { type Health, InvalidOptionError, type Runtime, type Timer } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import { DeadlockError, LockClosedError } from './errors.js';

/** The pause between probes of a backend that has failed. */
const PROBE_MS = 1_000;

/**
 * The health of a backend, from the outcomes of its calls. Locks make no calls while they are idle, and a service that is not
 * ready gets no requests. So a backend that has failed is probed until it answers, provided that somebody asks for its health.
 */
export class BackendHealth {
  readonly #tracker: HealthTracker;
  readonly #runtime: Runtime;
  readonly #probe: (() => Promise<unknown>) | undefined;
  #isFailing = false;
  #isWatched = false;
  #isClosed = false;
  /** Set from the pause before a probe until its end. */
  #timer: Timer | undefined;

  /** `probe` makes a call whose outcome is recorded here, like that of any other. */
  constructor(runtime: Runtime, probe: (() => Promise<unknown>) | undefined) {
    this.#tracker = new HealthTracker(runtime);
    this.#runtime = runtime;
    this.#probe = probe;
  }

  succeeded(): void {
    if (!this.#isFailing || this.#isClosed) return;
    this.#isFailing = false;
    this.#tracker.succeeded();
  }

  failed(error: unknown): void {
    // These say nothing about the backend.
    if (
      error instanceof InvalidOptionError ||
      error instanceof DeadlockError ||
      error instanceof LockClosedError
    )
      return;
    this.#isFailing = true;
    this.#tracker.failed(error);
    this.#probeLater();
  }

  health(): Health {
    this.#isWatched = true;
    this.#probeLater();
    return this.#tracker.health();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#tracker.stopped();
  }

  #probeLater(): void {
    const probe = this.#probe;
    if (probe === undefined || this.#timer !== undefined) return;
    if (!this.#isFailing || !this.#isWatched || this.#isClosed) return;
    const again = (): void => {
      this.#timer = undefined;
      this.#probeLater();
    };
    this.#timer = this.#runtime.setTimer(PROBE_MS, () => {
      if (this.#isFailing) probe().then(again, again);
      else again();
    });
  }
}
