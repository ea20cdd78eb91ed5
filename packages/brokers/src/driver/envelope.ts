import { payloadIn, stringifyPayload, stringsOf } from '@quorate/outbox/internal';
import type { BrokerRecord } from '../contract.js';

/** Has the value `cloudevents` if the payload is a whole CloudEvent, which needs no envelope. */
export const FORMAT_HEADER = 'quorate-format';
/** The media type of such a payload. */
export const CLOUD_EVENT_TYPE = 'application/cloudevents+json';

/** The body of a message that came without an envelope. */
export interface ForeignBody {
  readonly text: string;
  /** Whether the broker does not tell its topic either. */
  readonly lacksTopic?: boolean;
}

const FOREIGN = Symbol.for('@quorate/brokers#foreignBody');

/** Notes on a record the body that it was made of. Copies and comparisons do not see the note. */
export function withForeignBody(record: BrokerRecord, body: ForeignBody): BrokerRecord {
  return Object.defineProperty(record, FOREIGN, { value: body });
}

/** The body that {@link withForeignBody} has noted. */
export function foreignBodyOf(record: BrokerRecord): ForeignBody | undefined {
  return (record as { readonly [FOREIGN]?: ForeignBody })[FOREIGN];
}

type Identity = Pick<BrokerRecord, 'id' | 'key'>;

const IDENTITY = Symbol.for('@quorate/brokers#storedIdentity');

/** Notes the id and the key under which a link stores another producer's record, where `subscribe` shows other ones. */
export function withStoredIdentity(record: BrokerRecord, identity: Identity): BrokerRecord {
  return Object.defineProperty(record, IDENTITY, { value: identity });
}

/** The id and the key that {@link withStoredIdentity} has noted. The server orders by that key, so it outranks an event's own. */
export function storedIdentityOf(record: BrokerRecord): Identity | undefined {
  return (record as { readonly [IDENTITY]?: Identity })[IDENTITY];
}

/** A message as one JSON text, for brokers that carry no headers. */
export function toEnvelope({ id, key, createdAt, headers, payload }: BrokerRecord): string {
  if (headers[FORMAT_HEADER] === 'cloudevents') return payload;
  // The payload is JSON already.
  return `${JSON.stringify({ id, key, createdAt, headers }).slice(0, -1)},"payload":${payload}}`;
}

/** The message in a text of {@link toEnvelope}. Other bytes become a message without an id, which no handler gets. */
export function fromEnvelope(bytes: Uint8Array, topic: string): BrokerRecord {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
  try {
    const record = readEnvelope(text, topic);
    if (record !== undefined) return record;
  } catch {
    // No JSON, or a payload that is nested too deeply to be written again.
  }
  return withForeignBody(
    { id: '', topic, key: '', payload: JSON.stringify(text), headers: {}, createdAt: 0 },
    { text },
  );
}

function readEnvelope(text: string, topic: string): BrokerRecord | undefined {
  const parsed: unknown = JSON.parse(text);
  const { id, key, createdAt, headers, payload } = (
    typeof parsed === 'object' && parsed !== null ? parsed : {}
  ) as Readonly<Record<string, unknown>>;
  if (typeof id !== 'string' || typeof key !== 'string') return undefined;
  const record = {
    id,
    topic,
    key,
    payload: payloadText(text, payload),
    headers: stringsOf(headers),
    createdAt: typeof createdAt === 'number' ? createdAt : 0,
  };
  // Plain JSON may well have an id and a key of its own.
  return payload === undefined ? withForeignBody(record, { text }) : record;
}

/** The payload with all digits of its numbers. Searching the envelope for it is slow, and only needed if parsing has changed it. */
function payloadText(envelope: string, payload: unknown): string {
  const json = JSON.stringify(payload ?? null);
  const end = `,"payload":${json}}`;
  return envelope.includes(end, envelope.length - end.length)
    ? json
    : stringifyPayload(payloadIn(envelope, payload));
}
