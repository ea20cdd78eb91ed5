// The form of a message in Kafka: its key, its payload as JSON, its headers, and two headers of ours.
import { isUtf8 } from 'node:buffer';
import type { BrokerRecord, Delivery } from '../contract.js';
import { withStoredIdentity } from '../driver/envelope.js';
import { type FetchedRecord, type KafkaRecord, partitionName } from './client.js';
import type { KafkaCodec } from './codecs.js';

const ID = 'quorate-id';
/** Not the record's timestamp: retention goes by that, and would delete a message that has waited long in the outbox. */
const CREATED_AT = 'quorate-created-at';

/** The options of a broker that decide how it reads records. */
export interface RecordFormat {
  readonly codecs: ReadonlyMap<string, KafkaCodec>;
  readonly timestampIdsFrom: number;
}

export function toKafka(
  { id, key, payload, headers, createdAt }: BrokerRecord,
  encoded?: Uint8Array,
): KafkaRecord {
  return {
    key: Buffer.from(key),
    value: Buffer.from(encoded ?? payload),
    headers: { ...headers, [ID]: id, [CREATED_AT]: String(createdAt) },
  };
}

/**
 * A record of another producer has its position as its id, and a tombstone has the payload `null`. Records without a key keep
 * the order of their partition.
 */
export function fromKafka(
  fetched: FetchedRecord,
  format: RecordFormat,
): Pick<Delivery, 'record' | 'origin' | 'decode'> {
  const { topic, offset, timestamp = 0, value, headers } = fetched;
  const all = Object.fromEntries([...headers].map(([name, text]) => [String(name), String(text)]));
  const { [ID]: id, [CREATED_AT]: createdAt, ...own } = all;
  const origin = `${partitionName(fetched)}:${offset}`;
  // Offsets start again in a topic that was made again.
  const uniqueId = id ?? `${origin}:${timestamp}`;
  const key = fetched.key && textOf(fetched.key);
  const codec = format.codecs.get(topic);
  const decode = value && codec?.decode?.bind(codec, value);
  const record = {
    id: id ?? (timestamp >= format.timestampIdsFrom ? uniqueId : origin),
    topic,
    key: key ?? partitionName(fetched),
    payload: decode ? JSON.stringify(value.toString('base64')) : value?.length ? value.toString() : 'null',
    headers: own,
    createdAt: Number(createdAt) || 0,
  };
  if (id === undefined || typeof key !== 'string')
    withStoredIdentity(record, { id: uniqueId, key: key ?? '' });
  return { record, origin, ...(decode && { decode }) };
}

function textOf(key: Buffer): string {
  return isUtf8(key) ? key.toString() : `base64:${key.toString('base64')}`;
}

/** An upper bound of the bytes that a record takes in a batch. */
export function bytesOf({ key, value, headers }: KafkaRecord): number {
  return 32 + key.length + value.length + Buffer.byteLength(JSON.stringify(headers));
}
