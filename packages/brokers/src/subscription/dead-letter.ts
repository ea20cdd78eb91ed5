// A dead letter is larger than its message, so a broker that delivered the message may refuse the letter. It then goes in
// parts: the key goes on, and nothing is lost.
import { hash } from 'node:crypto';
import type { ErrorReporter } from '@quorate/runtime';
import { coalesce } from '@quorate/runtime/internal';
import type { BrokerDriver, BrokerRecord, Delivery } from '../contract.js';
import { BrokerError } from '../errors.js';

/** Every server is taken to accept a letter of this size, unless its driver says otherwise. */
const SMALL_BYTES = 32_768;
/** A server's limit may be below its driver's, and some only hang up. So a larger letter that fails this often is split. */
const WHOLE_ATTEMPTS = 3;

/**
 * Returns a function that makes sure that the group of the dead letters exists. Call it before each letter: SNS confirms a
 * message for a deleted queue, and other brokers confirm one that only a bystander gets. Concurrent calls share their requests.
 */
export function deadLetterGroupCheck(
  driver: BrokerDriver,
  topic: string,
  report: ErrorReporter,
): () => Promise<void> {
  const check = coalesce<undefined, undefined>(async () => {
    const missing = await driver.missing?.([topic], topic);
    if (missing?.length === 0) return [];
    await driver.declare([topic], topic, true);
    if (missing !== undefined)
      report(
        new BrokerError(
          'GROUP_REMOVED',
          `group ${JSON.stringify(topic)} was removed, and is declared again; its earlier dead letters may be gone`,
        ),
        `${driver.name} had no place for dead letters`,
      );
    return [];
  });
  return () => check(undefined);
}

/** Returns a function that publishes the dead letter of a delivery. Call it until it resolves; it repeats no stored part. */
export function deadLetterPublisher(
  driver: BrokerDriver,
  { record, origin }: Delivery,
  verdict: Pick<BrokerRecord, 'id' | 'topic' | 'headers'>,
  signal: AbortSignal,
): () => Promise<void> {
  const maxBytes = driver.maxLetterBytes ?? driver.capabilities.maxBytes;
  const { id, topic, headers } = verdict;
  const whole = withJsonPayload({ ...record, id, topic, headers: { ...record.headers, ...headers } });
  // Another producer's id and key can have any length.
  const bytes =
    Buffer.byteLength(whole.payload) + Buffer.byteLength(JSON.stringify({ ...whole, payload: '' }));
  const publish = async (one: BrokerRecord): Promise<void> => {
    const [outcome] = await driver.publish([one], signal);
    if (outcome === 'published') return;
    // The group may exist and have lost its topic, which not every server tells.
    await driver.declare([topic], topic, true).catch(() => undefined);
    throw typeof outcome === 'object' ? outcome.failed : outcome;
  };
  if (origin !== undefined && bytes > maxBytes)
    return () =>
      publish({
        ...whole,
        id: origin,
        key: origin,
        payload: 'null',
        headers: { ...headers, 'dead-letter-origin': origin },
      });

  let failures = 0;
  let storedParts = 0;
  return async () => {
    if (bytes <= maxBytes && storedParts === 0) {
      try {
        await publish(whole);
        return;
      } catch (error) {
        if (bytes <= SMALL_BYTES || ++failures < WHOLE_ATTEMPTS) throw error;
      }
    }
    for (const part of partsOf(record, verdict, maxBytes).slice(storedParts)) {
      signal.throwIfAborted();
      await publish(part);
      storedParts++;
    }
  };
}

/** Turns a payload that is not JSON into a string. Otherwise the subscriber of the letters could not read it either. */
function withJsonPayload(letter: BrokerRecord): BrokerRecord {
  try {
    JSON.parse(letter.payload);
    return letter;
  } catch {
    const headers = { ...letter.headers, 'dead-letter-payload': 'text' };
    return { ...letter, payload: JSON.stringify(letter.payload), headers };
  }
}

/** The record as JSON in base64, cut into messages of one key. A redelivery makes the same parts, with the same ids. */
function partsOf(
  record: BrokerRecord,
  { topic, headers }: Pick<BrokerRecord, 'topic' | 'headers'>,
  maxBytes: number,
): BrokerRecord[] {
  const text = Buffer.from(JSON.stringify(record)).toString('base64');
  const key = hash('sha256', text);
  const size = Math.floor(Math.min(SMALL_BYTES, maxBytes) / 2);
  const count = Math.ceil(text.length / size);
  return Array.from({ length: count }, (_, index) => {
    const part = `${index + 1}/${count}`;
    const payload = JSON.stringify(text.slice(index * size, (index + 1) * size));
    return {
      id: `${key}:${part}`,
      topic,
      key,
      payload,
      headers: { ...headers, 'dead-letter-part': part },
      createdAt: record.createdAt,
    };
  });
}
