import { type ErrorReporter, type Health, QuorateError, type Runtime } from '@quorate/runtime';
import { type Debt, describeValue, HealthTracker } from '@quorate/runtime/internal';

/** A caller that found its lock taken. */
export interface Waiter {
  leave(isGranted: boolean): void;
}

/**
 * The health of the queues. The callers that wait for one key share one debt, and each grant is its progress. So a queue that
 * moves is healthy however long it is, and one that stands still is not, even if each caller gives up after a short wait.
 */
export class WaitHealth {
  readonly #tracker: HealthTracker;
  readonly #queues = new Map<string, { readonly debt: Debt; waiters: number }>();

  constructor(runtime: Runtime, report: ErrorReporter) {
    this.#tracker = new HealthTracker(runtime, {
      // Other keys are not affected, and the holder may be another process.
      stalledAfterMs: Infinity,
      report: (error) => {
        report(error, 'the queue of a lock does not move');
      },
    });
  }

  join(key: string, overdueMs: number): Waiter {
    const name = `${String(overdueMs)} ${key}`;
    const queue = this.#queues.get(name) ?? {
      debt: this.#tracker.owes(name, overdueMs, () => overdue(key, overdueMs)),
      waiters: 0,
    };
    this.#queues.set(name, queue);
    queue.waiters++;
    return {
      leave: (isGranted) => {
        if (--queue.waiters === 0) {
          queue.debt.settled();
          this.#queues.delete(name);
        } else if (isGranted) queue.debt.progressed();
      },
    };
  }

  health(): Health {
    return this.#tracker.health();
  }

  close(): void {
    this.#tracker.stopped();
  }
}

function overdue(key: string, overdueMs: number): Error {
  return new QuorateError(
    'LOCK_OVERDUE',
    `callers have waited for ${describeValue(key)} for ${String(overdueMs)} ms, and none got it. inspect(key) names the ` +
      'holder, whose work may hang. If such waits are normal, raise overdueMs',
  );
}
