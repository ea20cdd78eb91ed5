import { payloadIn, stringifyPayload, stringsOf } from '@quorate/outbox/internal';
import type { BrokerRecord } from '../contract.js';

/** A message as one JSON text, for brokers that carry no headers. */
export function toEnvelope({ id, key, createdAt, headers, payload }: BrokerRecord): string {
  // The payload is JSON already.
  return `${JSON.stringify({ id, key, createdAt, headers }).slice(0, -1)},"payload":${payload}}`;
}

/** The message in a text of {@link toEnvelope}. Other bytes become a message without an id, which no handler gets. */
export function fromEnvelope(bytes: Uint8Array, topic: string): BrokerRecord {
  const text = Buffer.from(bytes).toString();
  try {
    const record = readEnvelope(text, topic);
    if (record !== undefined) return record;
  } catch {
    // No JSON, or a payload that is nested too deeply to be written again.
  }
  return { id: '', topic, key: '', payload: JSON.stringify(text), headers: {}, createdAt: 0 };
}

function readEnvelope(text: string, topic: string): BrokerRecord | undefined {
  const parsed: unknown = JSON.parse(text);
  const { id, key, createdAt, headers, payload } = (
    typeof parsed === 'object' && parsed !== null ? parsed : {}
  ) as Readonly<Record<string, unknown>>;
  if (typeof id !== 'string' || typeof key !== 'string') return undefined;
  return {
    id,
    topic,
    key,
    payload: stringifyPayload(payloadIn(text, payload)),
    headers: stringsOf(headers),
    createdAt: typeof createdAt === 'number' ? createdAt : 0,
  };
}
