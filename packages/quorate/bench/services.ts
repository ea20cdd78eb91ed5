// From a commit in one service to a commit in another; benchmarks/services.md has the method. `--quick` only shows that it works.
import { once } from 'node:events';
import { isolated } from '@quorate/testing';
import { median, readable, reportTable } from '@quorate/testing/bench';
import { Redis } from 'ioredis';
import { Client, Pool } from 'pg';
import { type Quorate, quorate } from 'quorate';
import type { Broker } from 'quorate/brokers';
import { redisBroker } from 'quorate/brokers/redis';
import { createRelay, type Relay } from 'quorate/outbox';
import { sleep, systemRuntime } from 'quorate/runtime';
import type { Dialect, SqlTransaction } from 'quorate/sql';

const { rounds, backlog, samples } = process.argv.includes('--quick')
  ? { rounds: 1, backlog: 1_000, samples: 5 }
  : { rounds: 5, backlog: 5_000, samples: 20 };
const KEYS = 1_000;

interface Pair {
  readonly orders: Quorate;
  readonly stock: Quorate;
  readonly relay: Relay | undefined;
}

type Contender = (ofOrders: Pool, ofStock: Pool, broker: Broker) => Promise<Pair>;

function reserve(
  tx: SqlTransaction<Dialect>,
  { key, payload }: { key: string; payload: unknown },
): Promise<unknown> {
  return tx.query(
    `insert into reservation values ($1)${payload === 'timed' ? ` returning pg_notify('reserved', '')` : ''}`,
    [key],
  );
}

const CONTENDERS: Readonly<Record<string, Contender>> = {
  async 'hand-written'(ofOrders, ofStock, broker) {
    const [orders, stock] = [await quorate({ db: ofOrders }), await quorate({ db: ofStock })];
    await broker.subscribe(['placed'], 'stock', (message) =>
      stock.inbox('stock').transaction(stock.db, message, async (tx) => {
        await reserve(tx, message);
      }),
    );
    const relay = createRelay({ db: orders.db, publish: broker.publish });
    await relay.start();
    return { orders, stock, relay };
  },
  async 'publishes and subscribes'(ofOrders, ofStock, broker) {
    const stock = await quorate({ db: ofStock, service: 'stock', broker, subscribes: { placed: reserve } });
    const orders = await quorate({ db: ofOrders, service: 'orders', broker, publishes: ['placed'] });
    return { orders, stock, relay: orders.relay };
  },
};

await using postgres = await isolated('postgres', { settings: { fsync: 'on', full_page_writes: 'on' } });
await using redisServer = await isolated('redis', { settings: { appendonly: 'yes' } });
const admin = new Pool({ connectionString: postgres.url });
const redis = new Redis(redisServer.url);

async function newPool(name: string): Promise<Pool> {
  await admin.query(`create database ${name}`);
  return new Pool({ connectionString: new URL(name, postgres.url).href });
}

async function backlogRate({ orders, stock, relay }: Pair): Promise<number> {
  const events = Array.from({ length: backlog }, (_, n) => ({
    topic: 'placed',
    key: String(n % KEYS),
    payload: n,
  }));
  relay?.pause();
  await orders.db.transaction((tx) => orders.outbox.publish(tx, events));
  const begunAt = systemRuntime.monotonic();
  relay?.resume();
  const last = 'select 1 from reservation offset $1';
  while ((await stock.db.query(last, [backlog - 1])).rows.length === 0) await sleep(systemRuntime, 20);
  return (1_000 * backlog) / (systemRuntime.monotonic() - begunAt);
}

async function latencyMs({ orders }: Pair, listener: Client): Promise<number> {
  const times: number[] = [];
  while (times.length < samples) {
    await sleep(systemRuntime, 250);
    const reserved = once(listener, 'notification');
    await orders.db.transaction((tx) =>
      orders.outbox.publish(tx, { topic: 'placed', key: '0', payload: 'timed' }),
    );
    const committedAt = systemRuntime.monotonic();
    await reserved;
    times.push(systemRuntime.monotonic() - committedAt);
  }
  return median(times);
}

const runs: { readonly name: string; readonly rate: number; readonly ms: number }[] = [];
for (let round = 0; round < rounds; round++)
  for (const [name, start] of Object.entries(CONTENDERS)) {
    const [ofOrders, ofStock] = [
      await newPool(`orders_${runs.length}`),
      await newPool(`stock_${runs.length}`),
    ];
    const listener = new Client(ofStock.options);
    await listener.connect();
    await listener.query('create table reservation (key text); listen reserved');
    const broker = redisBroker(redis, { prefix: `run-${runs.length}` });
    const pair = await start(ofOrders, ofStock, broker);
    runs.push({ name, rate: await backlogRate(pair), ms: await latencyMs(pair, listener) });
    for (const part of [pair.relay, pair.orders, pair.stock, broker]) await part?.close();
    await Promise.all([listener.end(), ofOrders.end(), ofStock.end()]);
  }

const figure = (name: string, what: 'rate' | 'ms'): number =>
  median(runs.filter((run) => run.name === name).map((run) => run[what]));
const rowOf = (name: string): Record<string, string> => ({
  'backlog, per second': readable(figure(name, 'rate')),
  'of the first': (figure(name, 'rate') / figure('hand-written', 'rate')).toFixed(2),
  'p50 ms': readable(figure(name, 'ms')),
});
reportTable(
  'Commit in one service to commit in another',
  Object.fromEntries(Object.keys(CONTENDERS).map((name) => [name, rowOf(name)])),
);
redis.disconnect();
await admin.end();
