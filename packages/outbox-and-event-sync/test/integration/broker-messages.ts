import type { Message } from '@quorate/outbox-and-event-sync';
import { randomId, systemRuntime } from '@quorate/runtime';

export const NEVER = new AbortController().signal;

/** A name that no other test uses on a shared server. */
export const newName = (): string => `orders-${randomId(systemRuntime).slice(0, 8)}`;

/** A message as a relay hands it to a broker. */
export function message(topic: string, key: string, payload: unknown): Message {
  const id = randomId(systemRuntime);
  return { id, topic, key, payload, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
}
