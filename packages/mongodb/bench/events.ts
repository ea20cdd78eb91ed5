/**
 * Events on MongoDB with default options, beside a plain insert and beside Agenda. benchmarks/mongodb.md describes the method.
 * `--quick` only shows that the benchmark works.
 */
import { strict as assert } from 'node:assert';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { mongoDatabase } from '@quorate/mongodb';
import { createOutbox, createRelay } from '@quorate/outbox-and-event-sync';
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { installPeers, median, ratio, readable, reportTable } from '@quorate/testing/bench';
import { type ClientSession, MongoClient } from 'mongodb';

/** The members of Agenda that are used here. */
interface Agenda {
  define(
    name: string,
    handle: (job: { attrs: { data: { n: number } } }) => Promise<void>,
    options: object,
  ): void;
  now(name: string, data: object): Promise<unknown>;
  start(): Promise<void>;
  stop(): Promise<void>;
  ready: Promise<void>;
}

const { quick } = parseArgs({ options: { quick: { type: 'boolean' } } }).values;
const { rounds, roundMs, backlog } = quick
  ? { rounds: 1, roundMs: 500, backlog: 500 }
  : { rounds: 5, roundMs: 2_000, backlog: 10_000 };
const NOTE = 'x'.repeat(160);

const peers = installPeers(join(import.meta.dirname, '..'), {
  agenda: '6.2.6',
  '@agendajs/mongo-backend': '4.0.3',
  mongodb: '7.9.1',
});
// Agenda has no CommonJS build, so a module beside it loads it.
const loader = join(dirname(peers), 'agenda.mjs');
writeFileSync(
  loader,
  `export { Agenda } from 'agenda'; export { MongoBackend } from '@agendajs/mongo-backend';`,
);
const { Agenda, MongoBackend } = (await import(pathToFileURL(loader).href)) as {
  Agenda: new (options: object) => Agenda;
  MongoBackend: new (options: object) => object;
};

await using server = await isolated('mongodb');
await using client = await new MongoClient(server.url).connect();
const db = mongoDatabase(client.db(), { timeoutMs: 60_000 });
const outbox = createOutbox({ db });
const [orders, plain] = [
  await client.db().createCollection('orders'),
  await client.db().createCollection('plain'),
];
await outbox.status(db);
let made = 0;

const second =
  (work: (session: ClientSession, key: string) => Promise<unknown>, width: number, keys = Infinity) =>
  async () => {
    const [from, before] = [systemRuntime.monotonic(), made];
    const caller = async (): Promise<void> => {
      await using session = client.startSession();
      while (systemRuntime.monotonic() < from + roundMs) {
        const key = `order-${++made % keys}`;
        await session.withTransaction(async () => {
          await orders.insertOne({ key }, { session });
          await work(session, key);
        });
      }
    };
    await Promise.all(Array.from({ length: width }, caller));
    const rate = (1_000 * (made - before)) / (systemRuntime.monotonic() - from);
    for (const name of ['plain', 'quorate_outbox']) await client.db().collection(name).deleteMany();
    return rate;
  };
const insert = (session: ClientSession, key: string): Promise<unknown> =>
  plain.insertOne({ key, payload: { note: NOTE } }, { session });
const publish = (session: ClientSession, key?: string): Promise<unknown> =>
  outbox.publish(session, { topic: 'placed', key, payload: { note: NOTE } });

for (const width of [1, 16])
  await compare(`Transactions on MongoDB, ${width} at a time`, {
    'a plain second insert': second(insert, width),
    'an event with a key': second(publish, width),
    'an event without a key': second((session) => publish(session), width),
    ...(width > 1 && { 'events that all have one key': second(publish, width, 1) }),
  });
await compare(`A backlog of ${backlog.toLocaleString('en')} events on MongoDB`, {
  Agenda: drainAgenda,
  Quorate: drainOurs,
});

/** Runs interleaved rounds after one that warms up. */
async function compare(
  title: string,
  contenders: Readonly<Record<string, () => Promise<number>>>,
): Promise<void> {
  const rates = new Map(Object.keys(contenders).map((name) => [name, [] as number[]]));
  for (let round = 0; round <= rounds; round++)
    for (const [name, run] of Object.entries(contenders)) {
      const rate = await run();
      if (round > 0) rates.get(name)?.push(rate);
    }
  const [first = []] = rates.values();
  const rows = [...rates].map(
    ([name, all]) =>
      [name, { 'per second': readable(median(all)), 'of the first': ratio(all, first) }] as const,
  );
  reportTable(title, Object.fromEntries(rows));
}

/** The time runs from the start until the database has no work left. Each message must have arrived once. */
async function timed(
  arrived: readonly number[],
  start: () => Promise<void>,
  left: () => Promise<number>,
): Promise<number> {
  const from = systemRuntime.monotonic();
  await start();
  while (arrived.length < backlog || (await left()) > 0) await sleep(systemRuntime, 2);
  const rate = (1_000 * backlog) / (systemRuntime.monotonic() - from);
  assert.deepEqual([arrived.length, new Set(arrived).size], [backlog, backlog]);
  return rate;
}

async function drainOurs(): Promise<number> {
  const messages = Array.from({ length: backlog }, (_, n) => ({
    topic: 'placed',
    key: `order-${n}`,
    payload: { n, note: NOTE },
  }));
  for (let from = 0; from < backlog; from += 500)
    await db.transaction((tx) => outbox.publish(tx, messages.slice(from, from + 500)));
  const arrived: number[] = [];
  await using relay = createRelay<{ placed: { n: number } }>({
    db,
    publish: { placed: ({ payload }) => arrived.push(payload.n) },
  });
  return await timed(
    arrived,
    () => relay.start(),
    async () => (await outbox.status(db)).pending,
  );
}

async function drainAgenda(): Promise<number> {
  const backend = new MongoBackend({ address: server.url, collection: 'agenda', ensureIndex: true });
  const agenda = new Agenda({ backend, processEvery: 100, maxConcurrency: 500, removeOnComplete: true });
  const arrived: number[] = [];
  agenda.define('placed', ({ attrs }) => Promise.resolve(void arrived.push(attrs.data.n)), {
    concurrency: 500,
  });
  await agenda.ready;
  for (let from = 0; from < backlog; from += 100)
    await Promise.all(
      Array.from({ length: 100 }, (_, n) => agenda.now('placed', { n: from + n, note: NOTE })),
    );
  const rate = await timed(
    arrived,
    () => agenda.start(),
    () => client.db().collection('agenda').countDocuments(),
  );
  await agenda.stop();
  return rate;
}
