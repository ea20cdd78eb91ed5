// @tier slow
// `quorate({ broker })` on every broker and every database.
import { freshDatabase, isolated, service } from '@quorate/testing';
import { connect as connectAmqp } from 'amqplib';
import Database from 'better-sqlite3';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { NonRetryableError, type Quorate, quorate, type QuorateOptions } from 'quorate';
import { type Broker, memoryBroker } from 'quorate/brokers';
import { rabbitmqBroker } from 'quorate/brokers/rabbitmq';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { mongoDatabase } from 'quorate/mongodb';
import { listDead } from 'quorate/outbox';
import { randomId, sleep, systemRuntime } from 'quorate/runtime';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { type BrokerName, BROKERS } from '../chaos/services/brokers.js';
import { FOREIGN_CLIENTS } from './foreign-clients.js';

const SOON = { timeout: 60_000, interval: 100 };
const QUIET = { onError: (): undefined => undefined };

async function open(options: Partial<QuorateOptions>): Promise<Quorate> {
  const q = await quorate({
    db: new Database(':memory:'),
    lockBackend: memoryBackend(),
    ...QUIET,
    ...options,
  });
  onTestFinished(() => q.close());
  return q;
}

const publish = (q: Quorate, topic: string, payloads: readonly unknown[]) =>
  q.db.transaction((tx) =>
    q.outbox.publish(
      tx,
      payloads.map((payload) => ({ topic, key: 'lamp', payload })),
    ),
  );

async function serverOf(name: BrokerName): Promise<string> {
  if (name === 'postgres') return (await freshDatabase(name)).url;
  if (name === 'rabbitmq' || name === 'sqs') return service(name);
  const server = await isolated(name, { settings: BROKERS[name].settings ?? {} });
  onTestFinished(() => server.stop());
  return server.url;
}

it.each(Object.keys(BROKERS) as BrokerName[])(
  'services of ours and of another language exchange events on %s',
  { timeout: 240_000 },
  async (name) => {
    const url = await serverOf(name);
    const { broker, end } = await BROKERS[name].open(url, QUIET);
    onTestFinished(async () => {
      await broker.close().then(end);
    });
    const run = randomId(systemRuntime).slice(0, 8);
    const [to, from] = [`in.${run}`, `out.${run}`];
    const got: unknown[] = [];
    const stock = await open({
      broker,
      service: `stock-${run}`,
      subscribes: { [to]: (_, { payload }) => got.push(payload) },
    });
    await expect.poll(() => stock.health().status, SOON).toBe('working');
    const foreign = await FOREIGN_CLIENTS[name](url, { from, to });

    for (const format of ['json', 'cloudevents'] as const) {
      const orders = await open({ broker, service: 'orders', format, publishes: [to, from] });
      await publish(orders, to, [1, 2, 3]);
      await publish(orders, from, [{ format }]);
      await expect.poll(() => got, SOON).toEqual([1, 2, 3]);
      await expect.poll(() => orders.outbox.status(orders.db), SOON).toMatchObject({ pending: 0 });
      got.length = 0;
    }
    const plain = { format: 'json' };
    await expect
      .poll(async () => (await foreign.received()).map((body) => JSON.parse(body) as unknown), SOON)
      .toMatchObject([
        ['nats', 'mqtt', 'sqs'].includes(name) ? { key: 'lamp', payload: plain } : plain,
        {
          specversion: '1.0',
          source: 'orders',
          type: from,
          subject: 'lamp',
          data: { format: 'cloudevents' },
        },
      ]);

    const event = JSON.stringify({ specversion: '1.0', id: '7', source: '/erp', type: to, data: { n: 1 } });
    for (const body of ['<order/>', event, event, '{"n":2}']) await foreign.send(body);
    await expect.poll(() => listDead(stock.db), SOON).toMatchObject([{ payload: '<order/>' }]);
    await expect.poll(() => got.length, SOON).toBeGreaterThan(1);
    await stock.drain();
    expect(got.map((one) => JSON.stringify(one)).sort()).toEqual(['{"n":1}', '{"n":2}']);
  },
);

/** Removes what a service needs to receive a topic, with the server's own tools where the adapter has no way. */
async function sabotage(
  name: BrokerName,
  url: string,
  broker: Broker,
  group: string,
  topic: string,
): Promise<void> {
  if (name !== 'rabbitmq') return broker.group(group).remove([topic], { force: true });
  const connection = await connectAmqp(url);
  await (await connection.createChannel()).unbindQueue(group, 'quorate.events', topic);
  await connection.close();
}

it.each(['rabbitmq', 'mqtt', 'nats', 'redis', 'postgres'] as const)(
  'two environments stay apart on %s, while one drops, restores and retires a topic',
  { timeout: 240_000 },
  async (name) => {
    const url = await serverOf(name);
    const run = randomId(systemRuntime).slice(0, 8);
    const [service, price, cart] = [`stock-${run}`, `price.${run}`, `cart.${run}`];
    const brokerIn = async (namespace?: string) => {
      const { broker, end } = await BROKERS[name].open(url, { ...QUIET, namespace });
      onTestFinished(async () => {
        await broker.close().then(end);
      });
      return broker;
    };
    const [broker, plain, operator] = [
      await brokerIn('staging'),
      await brokerIn(),
      await brokerIn('staging'),
    ];
    const got: Record<string, unknown[]> = { production: [], price: [], cart: [] };
    const noting = (list: string) => (_: unknown, message: { payload: unknown }) =>
      got[list]?.push(message.payload);
    const db = new Database(':memory:');
    const older = { db, broker, service, subscribes: { [price]: noting('price') } };
    const newer = {
      ...older,
      subscribes: { ...older.subscribes, [cart]: [{ name: 'mail', handle: noting('cart') }] },
    };
    await open({ broker: plain, service, subscribes: { [price]: noting('production') } });
    await publish(await open({ broker: plain, service: 'orders', publishes: [price] }), price, ['real']);
    const orders = await open({ broker, service: 'orders', publishes: [price, cart] });
    await (await open(newer)).close();

    const rolledBack = await open(older);
    const carts = Array.from({ length: 300 }, (_, at) => at);
    await publish(orders, cart, carts);
    await expect.poll(() => orders.outbox.status(orders.db), SOON).toMatchObject({ pending: 0 });
    await publish(orders, price, [1]);
    await expect.poll(() => got, SOON).toEqual({ production: ['real'], price: [1], cart: [] });
    if (broker.capabilities.mixedTopics === false)
      expect(await rolledBack.outbox.status(rolledBack.db)).toMatchObject({
        unhandledTopics: [`${cart}@${service}/*`],
      });
    await rolledBack.close();

    await publish(orders, cart, ['last']);
    const again = await open(newer);
    await expect.poll(() => got['cart'], SOON).toEqual([...carts, 'last']);
    await expect(operator.group(service).remove([cart])).rejects.toThrow('GROUP_IN_USE');
    await again.close();

    await open(older);
    await operator.group(service).remove([cart]);
    // Redis keeps the messages of a topic without groups.
    if (name !== 'redis') {
      const message = { id: '1', topic: cart, key: 'k', payload: 1, headers: {}, createdAt: 0 };
      const outcomes = await operator.publish(
        [{ ...message, attempts: 0, partition: 0, seq: 0 }],
        new AbortController().signal,
      );
      expect(outcomes).toMatchObject([{ failed: { code: 'NO_SUBSCRIBER' } }]);
    }
    await publish(orders, price, [2]);
    await expect.poll(() => got['price'], SOON).toEqual([1, 2]);

    // On MQTT, a session can be changed only by taking it from its member, who subscribes when it returns.
    if (name === 'mqtt') return;
    await sabotage(name, url, plain, `staging.${service}`, `staging.${price}`);
    // A publisher on NATS knows of the loss within a second.
    await sleep(systemRuntime, 1_100);
    await publish(orders, price, [3]);
    await expect.poll(() => got, SOON).toMatchObject({ production: ['real'], price: [1, 2, 3] });
  },
);

it('a service is refused on RabbitMQ while another environment has its queue, but may move to another exchange', async () => {
  const [url, run] = [await serverOf('rabbitmq'), randomId(systemRuntime)];
  const start = (exchange: string, db: Database.Database) => {
    const broker = rabbitmqBroker(() => connectAmqp(url), { exchange: `${exchange}-${run}` });
    onTestFinished(() => broker.close());
    return open({ db, broker, service: run, subscribes: { price: () => undefined } });
  };
  const db = new Database(':memory:');
  await start('staging', db);
  await expect(start('production', new Database(':memory:'))).rejects.toThrow(/GROUP_TAKEN.*namespace/);
  await expect(start('renamed', db)).resolves.toBeDefined();
});

it.each(['postgres', 'mysql', 'mongodb'] as const)(
  'on %s, blocked keys take no room in the backlog, and two services share the database',
  { timeout: 240_000 },
  async (kind) => {
    const { url } = await freshDatabase(kind);
    const client =
      kind === 'mongodb'
        ? await MongoClient.connect(url)
        : kind === 'mysql'
          ? createPool(url)
          : new pg.Pool({ connectionString: url });
    onTestFinished(() => (client instanceof MongoClient ? client.close() : client.end()));
    const db = (client instanceof MongoClient ? mongoDatabase(client.db()) : client) as never;
    const broker = memoryBroker();
    // Only then does a service look for events that were set aside.
    const shared = {
      db,
      broker: { ...broker, capabilities: { ...broker.capabilities, mixedTopics: false } },
      maxBacklog: 2,
      start: false,
    };
    const got: string[] = [];
    const subscriberOf =
      (name: string) =>
      (_: unknown, { key, payload }: { key: string; payload: unknown }) => {
        if (key === 'lamp') throw new NonRetryableError('no');
        got.push(`${name} ${String(payload)}`);
      };
    const stock = await open({
      ...shared,
      service: 'stock',
      publishes: ['price'],
      subscribes: { price: subscriberOf('stock') },
    });
    const search = await open({
      ...shared,
      service: 'search',
      subscribes: { price: subscriberOf('search') },
    });
    await publish(stock, 'price', [1, 2, 3, 4, 5]);
    await stock.drain();
    await stock.db.transaction((tx) =>
      stock.outbox.publish(tx, { topic: 'price', payload: 6, dedupeKey: 'desk' }),
    );
    await stock.drain();
    await search.drain();
    expect([got, await stock.outbox.status(stock.db)]).toMatchObject([
      ['stock 6', 'search 6'],
      { pending: 8, dead: 2 },
    ]);
  },
);

it.each(['postgres', 'mysql'] as const)(
  'a subscriber on %s takes effect once, in order and within its backlog',
  async (kind) => {
    const { url } = await freshDatabase(kind);
    const db = kind === 'postgres' ? new pg.Pool({ connectionString: url }) : createPool(url);
    onTestFinished(() => db.end());
    const broker = memoryBroker();
    const stock = await open({
      db,
      schema: 'stock',
      service: 'stock',
      broker,
      maxBacklog: 2,
      start: false,
      subscribes: {
        async price(tx, { payload, attempts }) {
          await tx.query(`insert into price (cents) values (${kind === 'postgres' ? '$1' : '?'})`, [payload]);
          if (payload === 2 && attempts === 0) throw new Error('once more');
        },
      },
    });
    await stock.db.query('create table price (seq serial, cents int)');
    const orders = await open({
      db,
      schema: 'orders',
      service: 'orders',
      broker,
      publishes: ['price'],
      start: false,
    });
    await stock.topics.pause('price');
    await publish(orders, 'price', [1, 2, 3]);
    await orders.drain();
    await stock.drain();
    expect(await stock.outbox.status(stock.db)).toMatchObject({ pending: 2 });
    await stock.topics.resume('price');
    await stock.start();
    await expect
      .poll(async () => (await stock.db.query('select cents from price order by seq')).rows, SOON)
      .toEqual([1, 2, 3].map((cents) => ({ cents })));
  },
);

it.each(['postgres', 'mysql', 'mongodb'] as const)(
  'a batch subscriber on %s gets each event once, and the marks of a batch that fails are undone',
  { timeout: 240_000 },
  async (kind) => {
    const { url } = await freshDatabase(kind);
    const client =
      kind === 'mongodb'
        ? await MongoClient.connect(url)
        : kind === 'mysql'
          ? createPool(url)
          : new pg.Pool({ connectionString: url });
    onTestFinished(() => (client instanceof MongoClient ? client.close() : client.end()));
    const db = (client instanceof MongoClient ? mongoDatabase(client.db()) : client) as never;
    const calls: string[] = [];
    const handleBatch = (_: unknown, events: readonly { id: string }[]) => {
      calls.push(events.map(({ id }) => id).join(''));
      if (events.some(({ id }) => id === 'f')) throw new NonRetryableError('no');
    };
    const shared = { db, broker: memoryBroker(), start: false, publishes: ['price'] };
    const q = await open({ ...shared, service: 'stock', subscribes: { price: { handleBatch } } });
    await q.drain();
    for (const ids of ['ab', 'bcdcef']) {
      await q.topics.pause('price');
      const events = ids.split('').map((id) => ({ topic: 'price', key: 'lamp', id, payload: 1 }));
      await q.db.transaction((tx) => q.outbox.publish(tx, events));
      await q.drain();
      await q.topics.resume('price');
      await q.drain();
    }
    expect(calls).toEqual(['ab', 'cdef', 'cd', 'ef', 'ef', 'e', 'f']);
    expect(await listDead(q.db)).toMatchObject([{ id: 'f', attempts: 1 }]);
  },
);

it(
  'a subscriber on MongoDB takes effect once, in order and within its backlog',
  { timeout: 240_000 },
  async () => {
    const client = await MongoClient.connect((await freshDatabase('mongodb')).url);
    onTestFinished(() => client.close());
    const prices = await client.db().createCollection('prices');
    await using q = await quorate({
      ...QUIET,
      db: mongoDatabase(client.db()),
      service: 'stock',
      broker: memoryBroker(),
      schemas: { price: z.number() },
      maxBacklog: 2,
      start: false,
      publishes: ['price'],
      subscribes: {
        async price(session, { payload, attempts }) {
          await prices.insertOne({ cents: 100 * payload }, { session });
          if (payload === 2 && attempts === 0) throw new Error('once more');
        },
      },
    });
    await q.drain();
    await q.topics.pause('price');
    await q.db.transaction((session) =>
      q.outbox.publish(
        session,
        [1, 2, 3].map((payload) => ({ topic: 'price', key: 'lamp', payload })),
      ),
    );
    await q.drain();
    expect(await q.outbox.status(q.db)).toMatchObject({ pending: 2 });
    await q.topics.resume('price');
    await q.start();
    await expect
      .poll(() => prices.find().toArray(), SOON)
      .toMatchObject([100, 200, 300].map((cents) => ({ cents })));
  },
);
