import type { BrokerRecord } from './contract.js';

/** Bounds the memory for messages that another member has finished. */
const REMEMBERED = 65_536;

/**
 * The failed attempts of messages that are not finished, over their deliveries. A server that takes a message back after some
 * time, as RabbitMQ does after `consumer_timeout`, would otherwise keep it from ever becoming a dead letter.
 */
export class AttemptCounts {
  readonly #counts = new Map<string, number>();

  of(record: BrokerRecord): number {
    return this.#counts.size === 0 ? 0 : (this.#counts.get(nameOf(record)) ?? 0);
  }

  remember(record: BrokerRecord, attempts: number): void {
    this.forget(record);
    this.#counts.set(nameOf(record), attempts);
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
