/** A service whose outbox writes to PostgreSQL's log, and which has handlers under `events`. Its relay reads only the tables. */
import { outboxSlotStatus } from '@quorate/outbox';
import { errorReporter, type Health, QuorateError, type Runtime } from '@quorate/runtime';
import { HealthTracker, type Loop, startLoop } from '@quorate/runtime/internal';
import type { SqlDatabase } from '@quorate/sql';
import type { QuorateOptions } from './contract.js';

const CHECK_MS = 5_000;

/** Warns once that the handlers get no events from the slot, and is `degraded` while nothing else reads that slot. */
export class SlotWatch {
  readonly #slot: string;
  readonly #runtime: Runtime;
  readonly #logger: QuorateOptions['logger'];
  readonly #tracker: HealthTracker;
  #hasWarned = false;
  #loop: Loop | undefined;

  constructor(slot: string, runtime: Runtime, logger: QuorateOptions['logger']) {
    this.#slot = slot;
    this.#runtime = runtime;
    this.#logger = logger;
    this.#tracker = new HealthTracker(runtime, { stalledAfterMs: Infinity });
  }

  /** The warning does not go to `onError`, which a service with a log relay of its own may treat as fatal. */
  warn(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    errorReporter(this.#runtime, { logger: this.#logger })(this.#error(), 'checking the options');
  }

  /** Begins the checks. The first one waits, because the service may be about to start a log relay. */
  start(db: SqlDatabase): void {
    this.#loop ??= startLoop({
      runtime: this.#runtime,
      what: `checking slot ${this.#slot}`,
      firstDelayMs: CHECK_MS,
      turnTimeoutMs: 6 * CHECK_MS,
      backoff: { minMs: CHECK_MS, maxMs: CHECK_MS },
      // The relay reports an outage of the database, and `publish` a missing slot.
      report: () => undefined,
      turn: async () => {
        if ((await outboxSlotStatus(db, this.#slot)).active) this.#tracker.regains('reader');
        else this.#tracker.lacks('reader', this.#error());
        return CHECK_MS;
      },
    });
  }

  /** Undefined unless the slot lacks a reader. */
  health(): Health | undefined {
    return this.#tracker.hasProblems ? this.#tracker.health() : undefined;
  }

  async stop(): Promise<void> {
    await this.#loop?.stop(0);
  }

  #error(): Error {
    return new QuorateError(
      'SLOT_NOT_READ',
      `with outbox.slot, events go to slot ${this.#slot} in PostgreSQL's log, and the handlers under \`events\` do not get them. ` +
        'Give those handlers to createLogRelay, or leave out outbox.slot',
    );
  }
}
