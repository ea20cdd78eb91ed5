import type { PublishOutcome } from '@quorate/outbox';
import { errorCode, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import type { BrokerRecord } from '../contract.js';

/**
 * A failure counts for a little less than it takes to stall. A service that is not ready gets no requests and publishes nothing,
 * so only failures that go on may keep it so.
 */
const LAPSE = { lapsesAfterMs: 29_000 };

/** The health of a broker's publishes. A server that cannot be reached stalls it, and a topic that is refused degrades it. */
export class PublishHealth {
  readonly #server: HealthTracker;
  readonly #topics: HealthTracker;

  constructor(runtime: Runtime) {
    this.#server = new HealthTracker(runtime);
    this.#topics = new HealthTracker(runtime, { stalledAfterMs: Infinity });
  }

  failed(error: unknown): void {
    this.#server.lacks('server', error, LAPSE);
  }

  answered(records: readonly BrokerRecord[], outcomes: readonly PublishOutcome[]): void {
    let lost: unknown;
    for (const [index, { topic }] of records.entries()) {
      const outcome = outcomes[index];
      if (outcome === 'published') this.#topics.regains(topic);
      if (typeof outcome !== 'object') continue;
      if (errorCode(outcome.failed) === 'BROKER_UNAVAILABLE') lost ??= outcome.failed;
      else this.#topics.lacks(topic, outcome.failed, LAPSE);
    }
    if (lost === undefined) this.#server.regains('server');
    else this.failed(lost);
  }

  health(): Health {
    return worstHealth(this.#server.health(), this.#topics.health());
  }

  close(): void {
    this.#server.stopped();
    this.#topics.stopped();
  }
}
