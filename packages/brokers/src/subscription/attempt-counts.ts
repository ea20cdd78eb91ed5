import type { BrokerRecord } from '../contract.js';
import { BrokerError } from '../errors.js';

/** The failed attempts of a message. */
export interface Failures {
  readonly attempts: number;
  /** When the next attempt is due, by `runtime.monotonic()`. */
  readonly dueAtMs: number;
}

/** Bounds the memory for messages that another member has finished. */
const REMEMBERED = 65_536;

/**
 * The failed attempts of messages that are not finished, over their deliveries. A server that takes a message back after some
 * time, as RabbitMQ does after `consumer_timeout`, would otherwise keep it from ever becoming a dead letter.
 */
export class AttemptCounts {
  readonly #counts = new Map<string, Failures>();

  of(record: BrokerRecord): Failures | undefined {
    return this.#counts.size === 0 ? undefined : this.#counts.get(nameOf(record));
  }

  remember(record: BrokerRecord, failures: Failures): void {
    this.forget(record);
    this.#counts.set(nameOf(record), failures);
    const [oldest] = this.#counts.keys();
    if (oldest !== undefined && this.#counts.size > REMEMBERED) this.#counts.delete(oldest);
  }

  forget(record: BrokerRecord): void {
    if (this.#counts.size > 0) this.#counts.delete(nameOf(record));
  }
}

/** The losses after which an attempt has failed. */
const MAX_LOSSES = 3;

/**
 * Counts how often a message was taken from this member while its handler ran. That costs no attempt, so nothing else would end the
 * repeats of a handler that blocks the event loop for longer than the lease.
 */
export class LossCounts {
  readonly #counts = new Map<string, number>();

  note(record: BrokerRecord): void {
    this.#counts.set(nameOf(record), (this.#counts.get(nameOf(record)) ?? 0) + 1);
    const [oldest] = this.#counts.keys();
    if (oldest !== undefined && this.#counts.size > REMEMBERED) this.#counts.delete(oldest);
  }

  /** The error with which the present attempt fails, if it was lost too often. The next attempt counts anew. */
  failureOf(record: BrokerRecord): Error | undefined {
    if (this.#counts.size === 0 || (this.#counts.get(nameOf(record)) ?? 0) < MAX_LOSSES) return undefined;
    this.forget(record);
    return new BrokerError(
      'HANDLER_INTERRUPTED',
      `the broker took the message back ${String(MAX_LOSSES)} times while its handler ran; ` +
        'move long computations to a worker thread, or give the broker a longer leaseMs',
    );
  }

  forget(record: BrokerRecord): void {
    if (this.#counts.size > 0) this.#counts.delete(nameOf(record));
  }
}

function nameOf({ topic, id }: BrokerRecord): string {
  return `${topic}\u0000${id}`;
}
