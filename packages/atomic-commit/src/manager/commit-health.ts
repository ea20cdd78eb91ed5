import { errorCode, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker, isOutage } from '@quorate/runtime/internal';

/** Nothing repeats a transaction that failed, so its failure counts only for a while. */
const LAPSE = { lapsesAfterMs: 30_000 };
const UNFIT = ['PREPARED_TRANSACTIONS_OFF', 'PARTICIPANT_READ_ONLY'];

/**
 * Whether transactions can commit. Recovery only reads while nothing is in doubt, so it does not notice a log that refuses writes
 * or a participant that cannot prepare. The callers have these errors, so they are not reported.
 */
export class CommitHealth {
  readonly #tracker: HealthTracker;

  constructor(runtime: Runtime) {
    this.#tracker = new HealthTracker(runtime, { stalledAfterMs: Infinity });
  }

  /** Watches a write to the decision log. Every failure counts. */
  ofLog<T>(what: string, writing: Promise<T>): Promise<T> {
    return this.#watch(what, writing, () => true);
  }

  /** Watches a call to a participant. A vote against one transaction, as for a constraint or a conflict, is no failure. */
  ofParticipant<T>(what: string, call: Promise<T>): Promise<T> {
    return this.#watch(what, call, (error) => isOutage(error) || UNFIT.includes(errorCode(error) ?? ''));
  }

  health(): Health {
    return this.#tracker.health();
  }

  close(): void {
    this.#tracker.stopped();
  }

  #watch<T>(what: string, call: Promise<T>, counts: (error: unknown) => boolean): Promise<T> {
    Promise.resolve(call).then(
      () => {
        this.#tracker.regains(what);
      },
      (error: unknown) => {
        if (counts(error)) this.#tracker.lacks(what, error, LAPSE);
      },
    );
    return call;
  }
}
