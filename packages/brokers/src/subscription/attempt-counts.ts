import type { BrokerRecord } from '../contract.js';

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

function nameOf({ topic, id }: BrokerRecord): string {
  return `${topic}\u0000${id}`;
}
