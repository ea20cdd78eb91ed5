/** Notices a consumer that hangs. The stream's own health cannot, because the server's keepalives go on. */
import { type Health, QuorateError } from '@quorate/runtime';
import { HealthTracker, overdueOption } from '@quorate/runtime/internal';
import type { ReaderSettings } from './pg-changes-settings.js';

/** Is `degraded` while the consumer has held one batch for longer than `overdueMs`. */
export class ConsumerHealth {
  readonly #tracker: HealthTracker;
  readonly #overdueMs: number;

  constructor({ slot, runtime, report, overdueMs }: Omit<ReaderSettings, 'signal'>) {
    this.#overdueMs = overdueOption(overdueMs);
    this.#tracker = new HealthTracker(runtime, {
      stalledAfterMs: Infinity,
      report: (error) => {
        report(error, `the consumer of slot ${slot} seems to hang`);
      },
    });
  }

  /** Passes the batches on, and times the consumer's work on each. */
  async *watch<Batch>(batches: AsyncIterable<Batch>): AsyncGenerator<Batch, void, undefined> {
    for await (const batch of batches) {
      const debt = this.#tracker.owes('batch', this.#overdueMs, () => this.#overdue());
      try {
        yield batch;
      } finally {
        debt.settled();
      }
    }
  }

  /** Undefined unless the consumer hangs. */
  health(): Health | undefined {
    return this.#tracker.hasProblems ? this.#tracker.health() : undefined;
  }

  #overdue(): Error {
    return new QuorateError(
      'CONSUMER_HANGS',
      `no batch was asked for in ${String(this.#overdueMs)} ms, and the server keeps its log meanwhile. Give the calls in ` +
        'your loop a time limit, or raise overdueMs',
    );
  }
}
