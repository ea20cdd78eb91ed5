/** Sends events to the broker. The relay calls a handler for each message, and those that begin together share a request. */
import { setImmediate } from 'node:timers/promises';
import { NonRetryableError, type PublishOutcome } from '@quorate/outbox';
import { describeError, linkSignals } from '@quorate/runtime';
import type { Broker } from '../broker/broker.js';
import { BrokerError } from '../errors.js';
import type { AnyMessage } from './routes.js';

interface Entry {
  readonly message: AnyMessage;
  readonly signal: AbortSignal;
}

type Outcomes = ReadonlyMap<Entry, PublishOutcome | undefined>;

/** Returns a function that resolves when the broker has confirmed a message, and rejects otherwise. */
export function sender(broker: Broker): (message: AnyMessage, signal: AbortSignal) => Promise<void> {
  const waiting: Entry[] = [];
  let next: Promise<Outcomes> | undefined;

  async function sendWaiting(): Promise<Outcomes> {
    await setImmediate();
    next = undefined;
    const entries = waiting.splice(0).filter(({ signal }) => !signal.aborted);
    if (entries.length === 0) return new Map();
    using any = linkSignals(...entries.map(({ signal }) => signal));
    const outcomes = await broker.publish(
      entries.map(({ message }) => message),
      any.signal,
    );
    return new Map(entries.map((entry, at) => [entry, outcomes[at]]));
  }

  return async (message, signal) => {
    const entry = { message, signal };
    waiting.push(entry);
    const outcome = (await (next ??= sendWaiting())).get(entry);
    if (outcome === 'published') return;
    signal.throwIfAborted();
    if (typeof outcome !== 'object')
      throw new BrokerError('BROKER_REFUSED', `${broker.name} skipped the message`);
    const { failed: cause, retryAfterMs } = outcome;
    throw retryAfterMs === Infinity ? new NonRetryableError(describeError(cause), { cause }) : cause;
  };
}
