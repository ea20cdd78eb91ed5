import type { Message } from '@quorate/outbox';
import { randomId, systemRuntime } from '@quorate/runtime';

export const NEVER = new AbortController().signal;

/** A name that no other test uses on a shared server. */
export const newName = (): string => `orders-${randomId(systemRuntime).slice(0, 8)}`;

/** A message as a relay hands it to a broker. */
export function message(topic: string, key: string, payload: unknown): Message {
  const id = randomId(systemRuntime);
  return { id, topic, key, payload, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
}

/** Messages of the topic `placed` with the payloads 0, 1, 2 and so on. Without `key`, each has a key of its own. */
export const placed = (count: number, key?: string): Message[] =>
  Array.from({ length: count }, (_, n) => message('placed', key ?? `k${n}`, n));

/** The outcome of a message that may have been stored or not. */
export const UNKNOWN = { failed: { code: 'BROKER_UNAVAILABLE' } };
export const REFUSED = { failed: { code: 'BROKER_REFUSED' } };
export const UNWANTED = { failed: { code: 'NO_SUBSCRIBER' } };
