// @tier slow
// `quorate({ broker })` on every broker and every database.
import { freshDatabase, isolated, service } from '@quorate/testing';
import Database from 'better-sqlite3';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { type Quorate, quorate, type QuorateOptions } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { mongoDatabase } from 'quorate/mongodb';
import { listDead } from 'quorate/outbox';
import { randomId, systemRuntime } from 'quorate/runtime';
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
