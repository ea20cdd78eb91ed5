// A record as a message of AMQP, and back.
import type { BrokerRecord } from '@quorate/brokers';
import { stringsOf } from '@quorate/outbox/internal';
import { CLOUD_EVENT_TYPE, FORMAT_HEADER } from '../driver/envelope.js';
import type { AmqpMessage } from './line.js';

const KEY_HEADER = 'quorate-key';
/** In milliseconds; AMQP's own timestamp has seconds. */
const CREATED_HEADER = 'quorate-created-at';
/** Goes before the names of users' headers that mean something to RabbitMQ or to us. */
const ESCAPE = 'quorate-header-';
/** RabbitMQ routes by `CC` and `BCC`, and ends the channel if one is a string. Quorum queues write their counts. */
const RESERVED = new Set([
  'CC',
  'BCC',
  'x-delivery-count',
  'x-acquired-count',
  'topic',
  KEY_HEADER,
  CREATED_HEADER,
]);

/** The properties with which a record is published. */
export function propertiesOf(record: BrokerRecord): object {
  return {
    messageId: record.id,
    type: record.topic,
    timestamp: Math.floor(record.createdAt / 1_000),
    contentType: record.headers[FORMAT_HEADER] === 'cloudevents' ? CLOUD_EVENT_TYPE : 'application/json',
    persistent: true,
    headers: {
      ...renamed(record.headers, (name) =>
        RESERVED.has(name) || name.startsWith(ESCAPE) ? ESCAPE + name : name,
      ),
      topic: record.topic,
      [KEY_HEADER]: record.key,
      [CREATED_HEADER]: record.createdAt,
    },
  };
}

function renamed(
  headers: BrokerRecord['headers'],
  rename: (name: string) => string,
): BrokerRecord['headers'] {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [rename(name), value]));
}

/** A message as the broker contract has it, whoever has published it. */
export function toRecord({ content, fields, properties }: AmqpMessage): BrokerRecord {
  const { topic, [KEY_HEADER]: key, [CREATED_HEADER]: createdAt, ...headers } = properties.headers ?? {};
  const id = typeof properties.messageId === 'string' ? properties.messageId : '';
  return {
    id,
    topic: typeof topic === 'string' ? topic : fields.routingKey,
    key: typeof key === 'string' ? key : id,
    payload: content.toString(),
    headers: renamed(stringsOf(headers), (name) =>
      name.startsWith(ESCAPE) ? name.slice(ESCAPE.length) : name,
    ),
    createdAt: typeof createdAt === 'number' ? createdAt : 1_000 * Number(properties.timestamp ?? 0),
  };
}

/** How often a quorum queue has delivered a message before. From RabbitMQ 4.3 on, `x-delivery-count` has only the failures. */
export function deliveriesOf({ fields, properties: { headers = {} } }: AmqpMessage): number {
  // A new message has the headers that its publisher gave it.
  if (fields.redelivered !== true) return 0;
  const count = headers['x-acquired-count'] ?? headers['x-delivery-count'];
  return typeof count === 'number' ? count : 0;
}
