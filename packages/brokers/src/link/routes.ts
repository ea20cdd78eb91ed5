/**
 * The rows of the outbox by which events leave and enter a service. Each has its own attempts, dead letters and order.
 *
 *     topic       header `quorate-route`    the relay
 *     T@broker    none                      sends it to the broker as T
 *     T           copied                    calls the local handler, if there is one
 *     T           none                      first writes the row T@broker: a trigger or another outbox has published it
 *     T           received <createdAt>      calls the subscriber, in a transaction with the inbox's mark
 */
import { createHash } from 'node:crypto';
import type { TopicMessage } from '@quorate/outbox';
import {
  hashKey,
  historyOf,
  ROUTE_HEADER,
  setHistory,
  type StoredRow,
  stringifyPayload,
} from '@quorate/outbox/internal';
import { isIdentifier } from '@quorate/runtime/internal';
import type { ReceivedMessage } from '../subscription/subscribe-options.js';
import { UnusableMessageError } from '../errors.js';

/** A message of any topic. */
export type AnyMessage = TopicMessage<string, unknown>;

/** Names the service that has published an event. */
export const SOURCE_HEADER = 'quorate-source';

/** The topic under which the events of `topic` wait for the broker. */
export function outgoingTopic(topic: string): string {
  return `${topic}@broker`;
}

/** The rows for an event that goes to the broker. */
export function publishedRows(row: StoredRow, service: string, mayHaveHandler: boolean): StoredRow[] {
  const headers = JSON.parse(row.headers) as object;
  const withHeader = (name: string, value: string): string => JSON.stringify({ ...headers, [name]: value });
  const outgoing = { ...row, topic: outgoingTopic(row.topic), headers: withHeader(SOURCE_HEADER, service) };
  return mayHaveHandler ? [outgoing, { ...row, headers: withHeader(ROUTE_HEADER, 'copied') }] : [outgoing];
}

/** The row for the broker of an event that was published without one. */
export function outgoingRow(message: AnyMessage): StoredRow {
  return rowOf({ ...message, topic: outgoingTopic(message.topic) });
}

/** The row for an event from the broker. */
export function receivedRow(message: ReceivedMessage): StoredRow {
  const headers = { ...message.headers, [ROUTE_HEADER]: `received ${message.createdAt}` };
  try {
    return rowOf({ ...message, headers });
  } catch (cause) {
    throw new UnusableMessageError(
      'MALFORMED_MESSAGE',
      'a subscriber stores payloads as JSON; let the decoder return text in place of a bigint, and no cycles',
      { cause },
    );
  }
}

function rowOf(message: ReceivedMessage): StoredRow {
  const { id, topic, key, headers } = message;
  return {
    id,
    topic,
    key,
    keyHash: hashKey(key),
    ordered: key !== id,
    payload: stringifyPayload(message),
    headers: JSON.stringify(headers),
    priority: 0,
    deliverAt: undefined,
  };
}

/** The route of a stored message, and the message as it was published. */
export function routeOf(stored: AnyMessage): { readonly route: string; readonly message: AnyMessage } {
  const { [ROUTE_HEADER]: header = '', ...headers } = { ...stored.headers };
  const [route = '', createdAt] = header.split(' ');
  return { route, message: changed(stored, { headers, createdAt: Number(createdAt) || stored.createdAt }) };
}

/** The message under the id of its mark in the inbox. Two services or topics may choose the same id, such as an order's number. */
export function markOf(
  message: AnyMessage,
  scope: string | number = message.headers[SOURCE_HEADER] ?? '',
): AnyMessage {
  return changed(message, { id: asIdentifier(JSON.stringify([message.id, message.topic, scope])) });
}

/** The text itself if the tables can hold it as an id or key, or else its hash. */
export function asIdentifier(text: string): string {
  return isIdentifier(text) ? text : createHash('sha256').update(text, 'utf16le').digest('hex');
}

/** A copy by which an inbox still knows the server that the message was read from. */
function changed(message: AnyMessage, changes: Partial<AnyMessage>): AnyMessage {
  const copy = { ...message, ...changes };
  setHistory(copy, historyOf(message));
  return copy;
}
