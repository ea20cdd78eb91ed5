// The form of a message in Kafka: its key, its payload as JSON, its headers, and two headers of ours.
import type { BrokerRecord } from '../contract.js';
import type { FetchedRecord, KafkaRecord } from './client.js';

const ID = 'quorate-id';
/** Not the record's timestamp: retention goes by that, and would delete a message that has waited long in the outbox. */
const CREATED_AT = 'quorate-created-at';

export function toKafka({ id, key, payload, headers, createdAt }: BrokerRecord): KafkaRecord {
  return {
    key: Buffer.from(key),
    value: Buffer.from(payload),
    headers: { ...headers, [ID]: id, [CREATED_AT]: String(createdAt) },
  };
}

/** A record of another producer has its position as its id, and a tombstone has the payload `null`. */
export function fromKafka({ topic, partition, offset, key, value, headers }: FetchedRecord): BrokerRecord {
  const all = Object.fromEntries([...headers].map(([name, text]) => [String(name), String(text)]));
  const { [ID]: id = `${topic}:${partition}:${offset}`, [CREATED_AT]: createdAt, ...own } = all;
  return {
    id,
    topic,
    key: key?.toString() ?? '',
    payload: value?.length ? value.toString() : 'null',
    headers: own,
    createdAt: Number(createdAt) || 0,
  };
}

/** An upper bound of the bytes that a record takes in a batch. */
export function bytesOf({ key, value, headers }: KafkaRecord): number {
  return 32 + key.length + value.length + Buffer.byteLength(JSON.stringify(headers));
}
