// The link without `quorate()`, whose tests have the rules of topics.
import {
  type Broker,
  BrokerError,
  type BrokerLinkOptions,
  createBrokerLink,
  memoryBroker,
} from '@quorate/brokers';
import { inboxSchema, outboxSchema } from '@quorate/outbox';
import { systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { fromEnvelope } from '../src/driver/envelope.js';
import { readRecord, UNUSABLE_HEADER } from '../src/link/formats.js';
import { arrivalOf } from '../src/link/routes.js';
import { fromBody } from '../src/sqs/messages.js';

async function open(broker: Broker, options: Partial<BrokerLinkOptions> = {}) {
  const db = sqliteDatabase(new Database(':memory:'));
  for (const set of [outboxSchema, inboxSchema]) await migrate(db, set);
  const [errors, got]: [string[], unknown[]] = [[], []];
  const link = createBrokerLink({
    db,
    service: 'stock',
    broker,
    subscribes: { price: (_, { payload }) => got.push(payload) },
    onError: ({ message }) => errors.push(message),
    ...options,
  });
  return { db, link, errors, got };
}

const send = (broker: Broker, id: string, payload: unknown) =>
  broker.publish(
    [{ id, topic: 'price', key: 'k', payload, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 }],
    new AbortController().signal,
  );

it('starts without its broker, is degraded until it has subscribed, and leaves the group at its close', async () => {
  await using broker = memoryBroker();
  const flaky = { ...broker };
  flaky.subscribeBatch = () => Promise.reject(new BrokerError('BROKER_UNAVAILABLE', 'down'));
  const { link, got } = await open(flaky);
  await using relay = link.createRelay();
  await relay.start();
  expect(relay.health()).toMatchObject({ status: 'degraded', lastError: { code: 'BROKER_UNAVAILABLE' } });
  flaky.subscribeBatch = broker.subscribeBatch;
  await expect.poll(() => relay.health().status).toBe('working');
  await send(broker, '1', 1);
  await expect.poll(() => got).toEqual([1]);
  await relay.close();
  await expect(broker.group('stock').remove(['price'])).resolves.toBeUndefined();
});

it('acknowledges nothing that its database has refused, and a drain says why', async () => {
  await using broker = memoryBroker();
  const { db, link, got } = await open(broker);
  await broker.declare(['price'], 'stock');
  await send(broker, '1', 1);
  await db.query(
    `create trigger refuse before insert on outbox_message begin select raise(abort, 'no space'); end`,
  );
  await using relay = link.createRelay();
  await expect(relay.drain()).rejects.toThrow('no space');
  await db.query('drop trigger refuse');
  await relay.drain();
  expect(got).toEqual([1]);
});

it('leaves a payload that is too large for the tables among the dead letters of the broker', async () => {
  await using broker = memoryBroker();
  const { link, got } = await open(broker);
  await broker.declare(['price'], 'stock');
  await send(broker, 'large', 'x'.repeat(2 ** 22));
  await send(broker, 'small', 1);
  await using relay = link.createRelay();
  await relay.drain();
  expect([got, (await broker.group('stock').listDead()).map(({ id }) => id)]).toEqual([[1], ['large']]);
});

it('finds a decoded payload unusable that JSON cannot hold', () => {
  const message = { id: '1', topic: 'price', key: 'k', payload: { cents: 1n }, headers: {}, createdAt: 0 };
  expect(() => arrivalOf({ ...message, attempts: 0 })).toThrow('MALFORMED_MESSAGE');
});

it('sends a backlog in few requests, while local handlers keep to the concurrency', async () => {
  await using broker = memoryBroker();
  await broker.declare(['placed'], 'others');
  const sizes: number[] = [];
  const counting = { ...broker };
  counting.publish = (messages, signal) => {
    sizes.push(messages.length);
    return broker.publish(messages, signal);
  };
  const { db, link } = await open(counting, { publishes: ['placed'] });
  const outbox = link.createOutbox();
  await db.transaction(async (tx) => {
    for (let payload = 0; payload < 640; payload++) await outbox.publish(tx, { topic: 'placed', payload });
    for (let payload = 0; payload < 40; payload++) await outbox.publish(tx, { topic: 'mail', payload });
  });
  let [running, most] = [0, 0];
  const mail = async () => {
    most = Math.max(most, ++running);
    await setImmediate();
    running--;
  };
  await using relay = link.createRelay({ publish: { mail } });
  await relay.drain();
  expect(sizes.reduce((sum, size) => sum + size)).toBe(640);
  expect(sizes.length).toBeLessThan(20);
  expect(most).toBeLessThanOrEqual(16);
});

it('reports a running replica whose local handler it bypasses', async () => {
  const { link, errors } = await open(memoryBroker(), { publishes: ['placed'] });
  await using worker = link.createRelay({ publish: { placed: () => undefined } });
  await using web = link.createRelay();
  await worker.start();
  await web.start();
  expect(errors).toEqual([expect.stringMatching(/HANDLERS_DIFFER.*"placed"/)]);
});

describe('a message of another language', () => {
  const attributes = { specversion: '1.0', id: '7', source: '/erp', type: 'b' };
  const event = (more: object): string => JSON.stringify({ ...attributes, ...more });
  const unusable = { headers: { [UNUSABLE_HEADER]: expect.any(String) as string } };
  const hash = expect.stringMatching(/^[\da-f]{64}$/) as string;

  it.each([
    ['{"id":"a","key":"b"}', { payload: '{"id":"a","key":"b"}' }],
    [
      event({ data: 1 }).replace(':1}', ':9007199254740993}'),
      { id: '7', key: '7', payload: '9007199254740993' },
    ],
    [event({ data_base64: btoa('[1]'), subject: 's', partitionkey: 'p' }), { key: 'p', payload: '[1]' }],
    [event({ id: 'x'.repeat(300), subject: 'a\nb' }), { id: hash, key: hash, payload: 'null' }],
    ['<order/>', { ...unusable, payload: '"<order/>"' }],
    ['['.repeat(50_000) + ']'.repeat(50_000), unusable],
  ])('is read, case %#', (text, expected) => {
    expect(readRecord(fromEnvelope(Buffer.from(text), 'a'), ['a'], systemRuntime)).toMatchObject({
      topic: 'a',
      ...expected,
    });
  });

  it.each(['ce_', 'cloudEvents:', 'cloudEvents_'])('may have its attributes in the headers %s', (prefix) => {
    const headers = Object.fromEntries(
      Object.entries(attributes).map(([name, value]) => [prefix + name, value]),
    );
    const record = { id: '', topic: 'a', key: 'k', payload: '1', headers, createdAt: 0 };
    expect(readRecord({ record }, ['a'], systemRuntime)).toMatchObject({ id: '7', key: 'k', payload: '1' });
  });

  it('never goes to the subscriber of another topic on SQS', () => {
    const read = (text: string) => readRecord(fromBody(text, 'a'), ['a', 'b'], systemRuntime);
    expect([read(event({})), read('{}')]).toMatchObject([{ topic: 'b' }, unusable]);
  });
});
