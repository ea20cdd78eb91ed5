import { describeValue } from '@quorate/runtime/internal';
import { OutboxError } from '../errors.js';

/**
 * A broker did not take a message, or could not be asked. Codes:
 *
 * - `BROKER_UNAVAILABLE`: it cannot be reached, or the connection was lost. The message may have been stored.
 * - `BROKER_REFUSED`: it answered that it does not take the message, such as a queue that is full.
 * - `NO_SUBSCRIBER`: no group would get the message. Subscribe or `declare` first.
 * - `BROKER_CLOSED`: `close()` was called.
 * - `MESSAGES_LOST`: the server has dropped messages that a group had not finished. Publish them again, and let the server
 *   keep messages longer.
 * - `BROKER_UNSAFE`: the server is set up so that it can lose confirmed messages. Work goes on; change the setting that the
 *   message names.
 */
export class BrokerError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#BrokerError';
}

/**
 * A message that no handler can use: it is not JSON, lacks its id, or does not fit its schema. It becomes a dead letter
 * at once. Codes `MALFORMED_MESSAGE` and `SCHEMA_VIOLATION`.
 */
export class UnusableMessageError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#UnusableMessageError';
}

/** The failure of a message that no group would get. Nothing was stored, and the relay tries again. */
export function noSubscriber(topic: string): BrokerError {
  return new BrokerError(
    'NO_SUBSCRIBER',
    `no group waits for topic ${describeValue(topic)}; subscribe to it, or declare a group that will`,
  );
}
