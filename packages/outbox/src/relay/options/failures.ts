import type { ErrorReporter } from '@quorate/runtime';
import { describeValue, unsuppressed } from '@quorate/runtime/internal';
import { outboxEvents, type RelayErrorEvent, type RelayFailedEvent } from '../../events.js';
import { isOutgoing } from '../../messages/route.js';
import { RetryAfterError } from '../../retry-errors.js';

const FAILED: Readonly<Record<RelayErrorEvent['during'], string>> = {
  heartbeat: 'the relay could not renew its leases, and tries again',
  fetch: 'the relay could not look for messages, and tries again',
  settle: 'the relay could not write down what it published, and tries again',
  close: 'the relay could not give its partitions up; others wait until its leases end',
  listen: 'the relay gets no notifications, and polls',
};

/** Tells failures that no caller sees: to the channels of this package, and to the user's `onError` or `logger`. */
export class Failures {
  readonly #owner: string;
  /** The place where the user finds dead letters. */
  readonly #deadLetters: string;
  readonly report: ErrorReporter;

  constructor(owner: string, report: ErrorReporter, deadLetters = 'listDead') {
    this.#deadLetters = deadLetters;
    this.#owner = owner;
    this.report = report;
  }

  /** The relay could not talk to the database. */
  error(during: RelayErrorEvent['during'], error: unknown): void {
    outboxEvents.error.publish({ owner: this.#owner, during, error });
    this.report(error, FAILED[during]);
  }

  /** The database was replaced while messages were in flight. */
  replaced(error: unknown): void {
    outboxEvents.error.publish({ owner: this.#owner, during: 'settle', error });
    this.report(error, 'the relay drops the messages in flight, and continues from the tables');
  }

  /** Messages failed. An error that several share, as when a broker is down, is reported once. */
  messages(
    failed: readonly Omit<RelayFailedEvent, 'owner'>[],
    by: 'handlers' | 'publisher',
    blocksRepeat: (message: Pick<RelayFailedEvent, 'id' | 'topic'>) => boolean,
  ): void {
    const reported = new Set<unknown>();
    for (const message of failed) {
      if (outboxEvents.failed.active) outboxEvents.failed.publish({ owner: this.#owner, ...message });
      const { id, topic, key, attempts, error, retryAfterMs } = message;
      if (retryAfterMs === undefined) {
        this.report(
          error,
          `message ${describeValue(id)} of ${describeValue(topic)} with key ${describeValue(key)} is a dead letter ` +
            `after ${attempts} attempts (see ${this.#deadLetters})`,
        );
      } else if (!reported.has(error) && !isQuiet(unsuppressed(error))) {
        reported.add(error);
        const doing = by === 'publisher' || isOutgoing(topic) ? 'publishing' : 'handling';
        const sequel = blocksRepeat(message)
          ? 'still holds its place; a repeat may have to wait until it returns'
          : 'will be repeated';
        this.report(error, `${doing} ${describeValue(topic)} failed, and ${sequel}`);
      }
    }
  }
}

function isQuiet(error: unknown): boolean {
  return error instanceof RetryAfterError && error.quiet;
}
