import type { ErrorReporter, Health, Runtime } from '@quorate/runtime';
import { type Debt, describeValue, HealthTracker, OVERDUE_MS, worstHealth } from '@quorate/runtime/internal';
import { TccSagaError } from '../errors.js';

/** Another coordinator may make the next attempt, so a failure counts only for the longest default pause and a minute. */
const LAPSE_MS = 120_000;
/** A write that failed is repeated within seconds. */
const WRITE_LAPSE_MS = 30_000;

/**
 * The health of the sagas that a coordinator runs: `degraded` while the last attempt of a step, a hook or a write has failed,
 * and while a saga hangs. It is never `stalled`, because the other sagas go on. The polls tell whether the database works.
 */
export class RunHealth {
  /** Each of these failures is reported where it happens. */
  readonly #failures: HealthTracker;
  readonly #hangs: HealthTracker;

  constructor(runtime: Runtime, report: ErrorReporter) {
    this.#failures = new HealthTracker(runtime, { stalledAfterMs: Infinity });
    this.#hangs = new HealthTracker(runtime, {
      stalledAfterMs: Infinity,
      report: (error) => {
        report(error, 'a saga seems to hang');
      },
    });
  }

  /** `piece` is a step, or what a run did when it failed, such as `hook`. */
  failed(definition: string, piece: string, error: unknown): void {
    const lapsesAfterMs = piece.startsWith('store') ? WRITE_LAPSE_MS : LAPSE_MS;
    this.#failures.lacks(`${definition}\n${piece}`, error, { lapsesAfterMs });
  }

  succeeded(definition: string, piece: string): void {
    if (this.#failures.hasProblems) this.#failures.regains(`${definition}\n${piece}`);
  }

  /** This saga is not stuck, or no longer. The success of other sagas says nothing about it. */
  movedOn(definition: string, id: string): void {
    if (this.#failures.hasProblems) this.succeeded(definition, `stuck ${id}`);
  }

  /** A write succeeded. It does not end the failure of another kind of write, which is the piece `store <why>`. */
  stored(definition: string, why: string): void {
    if (this.#failures.hasProblems)
      for (const piece of ['store', `store ${why}`]) this.succeeded(definition, piece);
  }

  /** A run must write or begin a step every minute. Steps have time limits of their own, and do not count. */
  owesProgress(definition: string, id: string): Debt {
    return this.#hangs.owes(definition, OVERDUE_MS, () => {
      const saga = `saga ${describeValue(id)} of ${describeValue(definition)}`;
      return new TccSagaError(
        'SAGA_HANGS',
        `${saga} has neither run a step nor stored anything for ${String(OVERDUE_MS)} ms. Look for a hook or a function that ` +
          'awaits something outside its steps, for a step that runs on after its time limit, and for an open transaction that has locked its row',
      );
    });
  }

  /** Includes the health of the `slots`. If they are blocked, it names that error, not the older one of the step that blocks them. */
  health(slots: Health): Health {
    const worst = worstHealth(slots, this.#failures.health(), this.#hangs.health());
    return slots.status === 'working' ? worst : { ...worst, lastError: slots.lastError };
  }

  close(): void {
    this.#failures.stopped();
    this.#hangs.stopped();
  }
}
