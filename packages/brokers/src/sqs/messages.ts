// The form of a message on SQS. Attributes are limited in number and in their characters, so all of it is in the body.
import { hash } from 'node:crypto';
import type { BrokerRecord } from '@quorate/brokers';
import { randomId, type Runtime } from '@quorate/runtime';
import { foreignRecord, fromEnvelope, type Received, toEnvelope } from '../driver/envelope.js';

/** The most that SNS takes by default, in one message and in one batch. */
export const MAX_BODY_BYTES = 262_144;

/** The characters that JSON allows in a string and SQS does not. */
const FORBIDDEN = /[\ufffe\uffff\p{Surrogate}]/gu;
const GROUP_ID = /^[!-~]{1,128}$/;

/** A record as SQS and SNS take it. */
export interface Outgoing {
  readonly body: string;
  readonly MessageGroupId: string;
  readonly MessageDeduplicationId: string;
}

/**
 * The deduplication id is new each time, so it only drops the SDK's own repeats. The message's id would also drop, for five
 * minutes and without a word, a message that is redriven, replayed or given up a second time.
 */
export function toOutgoing(record: BrokerRecord, runtime: Runtime): Outgoing {
  const { topic, key, headers } = record;
  const text = `{"topic":${JSON.stringify(topic)},${toEnvelope(record).slice(1)}`;
  const unique = randomId(runtime);
  // SQS shows at most ten messages of a message group at a time, and all dead letters must be listed.
  const isDeadLetter = (headers['dead-letter-topic'] ?? topic) !== topic;
  const ofKey = GROUP_ID.test(key) ? key : hash('sha256', key);
  return {
    body: text.replace(FORBIDDEN, (one) => `\\u${one.charCodeAt(0).toString(16)}`),
    MessageGroupId: isDeadLetter ? unique : ofKey,
    MessageDeduplicationId: unique,
  };
}

/** The record in a body. Any other text becomes a message of `fallbackTopic` without an id, which no handler gets. */
export function fromBody(body: string, fallbackTopic: string): Received {
  const outer = fieldsOf(body);
  // A subscription without raw delivery wraps the body.
  const inner = outer['Type'] === 'Notification' ? outer['Message'] : undefined;
  const text = typeof inner === 'string' ? inner : body;
  const { topic, quorateheaders } = text === body ? outer : fieldsOf(text);
  if (typeof topic === 'string') {
    const received = fromEnvelope(Buffer.from(text), topic);
    // A CloudEvent of a link names its topic too.
    if (received.record.id !== '' || quorateheaders !== undefined) return received;
  }
  return { record: foreignRecord(text, fallbackTopic), foreignBody: { text, lacksTopic: true } };
}

/** The fields of a JSON object; none of any other text. */
export function fieldsOf(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return {};
  }
}
