/**
 * Events on MongoDB with default options, beside a plain insert and beside Agenda. benchmarks/mongodb.md describes the method.
 * `--quick` only shows that the benchmark works. `--ratio` only compares an event with a plain insert, in under a minute.
 */
import { strict as assert } from 'node:assert';
import { parseArgs } from 'node:util';
import { mongoDatabase } from '@quorate/mongodb';
import { createOutbox, createRelay } from '@quorate/outbox';
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { loadPeers, median, ratio, readable, reportNote, reportTable } from '@quorate/testing/bench';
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

type NewAgenda = (backend: object, options: object) => Agenda;

const { quick, ratio: onlyRatio = false } = parseArgs({
  options: { quick: { type: 'boolean' }, ratio: { type: 'boolean' } },
}).values;
const { rounds, roundMs, backlog, drainMs } = quick
  ? { rounds: 1, roundMs: 500, backlog: 500, drainMs: 4_000 }
  : { rounds: 5, roundMs: 2_000, backlog: 10_000, drainMs: 10_000 };
/** Agenda locks jobs one by one, and each poll starts another loop that competes for them. The best pace depends on the machine. */
const PACES = [
  { lockLimit: 20, processEvery: 25 },
  { lockLimit: 50, processEvery: 100 },
  { lockLimit: 100, processEvery: 100 },
  { lockLimit: 100, processEvery: 250 },
  { lockLimit: 200, processEvery: 500 },
  { lockLimit: 100, processEvery: 1_000 },
] as const;
type Pace = (typeof PACES)[number];
const NOTE = 'x'.repeat(160);

const server = await isolated('mongodb');
const client = await new MongoClient(server.url).connect();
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
    ...(!onlyRatio && { 'an event without a key': second((session) => publish(session), width) }),
    ...(!onlyRatio && width > 1 && { 'events that all have one key': second(publish, width, 1) }),
  });
if (!onlyRatio) {
  const newAgenda = loadAgenda();
  const pace = await bestPace(newAgenda);
  await compare(`A backlog of ${backlog.toLocaleString('en')} events on MongoDB`, {
    Agenda: () => drainAgenda(newAgenda, pace, drainMs),
    Quorate: drainOurs,
  });
  reportNote(`Agenda locked up to ${pace.lockLimit} jobs, and polled every ${pace.processEvery} ms.`);
}
await client.close();
await server.stop();
// Each job of Agenda leaves a timer of five minutes behind.
process.exit();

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
      [
        name,
        { 'per second': readable(median(all)), 'relative to the first row': ratio(all, first).toFixed(2) },
      ] as const,
  );
  reportTable(title, Object.fromEntries(rows));
}

/** The time runs from the start until the database has no work left, or for `limitMs`. No message may be lost or arrive twice. */
async function timed(
  arrived: readonly number[],
  start: () => Promise<void>,
  left: () => Promise<number>,
  limitMs = Infinity,
): Promise<number> {
  const from = systemRuntime.monotonic();
  const hasTime = (): boolean => systemRuntime.monotonic() < from + limitMs;
  await start();
  while (hasTime() && (arrived.length < backlog || (await left()) > 0)) await sleep(systemRuntime, 2);
  const rate = (1_000 * arrived.length) / (systemRuntime.monotonic() - from);
  assert.ok(backlog - (await left()) <= arrived.length);
  assert.equal(new Set(arrived).size, arrived.length);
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

function loadAgenda(): NewAgenda {
  const load = loadPeers({ agenda: '6.2.6', '@agendajs/mongo-backend': '4.0.3', mongodb: '7.10.1' });
  const { Agenda } = load('agenda') as { Agenda: new (options: object) => Agenda };
  const { MongoBackend } = load('@agendajs/mongo-backend') as {
    MongoBackend: new (options: object) => object;
  };
  return (backend, options) => new Agenda({ ...options, backend: new MongoBackend(backend) });
}

async function bestPace(newAgenda: NewAgenda): Promise<Pace> {
  let best: { pace: Pace; rate: number } = { pace: PACES[0], rate: 0 };
  for (const tried of PACES) {
    const rate = await drainAgenda(newAgenda, tried, drainMs / 2);
    if (rate > best.rate) best = { pace: tried, rate };
  }
  return best.pace;
}

async function drainAgenda(
  newAgenda: NewAgenda,
  { lockLimit, processEvery }: Pace,
  limitMs: number,
): Promise<number> {
  const jobs = client.db().collection(`agenda_${++made}`);
  const backend = { mongo: client.db(), collection: jobs.collectionName, ensureIndex: true };
  const agenda = newAgenda(backend, { processEvery, maxConcurrency: 500, removeOnComplete: true });
  const arrived: number[] = [];
  agenda.define('placed', ({ attrs }) => Promise.resolve(void arrived.push(attrs.data.n)), {
    concurrency: 500,
    lockLimit,
  });
  await agenda.ready;
  // The other jobs are copies of the first, which is much quicker to store.
  await agenda.now('placed', { n: 0, note: NOTE });
  const first = await jobs.findOne({}, { projection: { _id: 0 } });
  await jobs.insertMany(
    Array.from({ length: backlog - 1 }, (_, n) => ({ ...first, data: { n: n + 1, note: NOTE } })),
  );
  const rate = await timed(
    arrived,
    () => agenda.start(),
    () => jobs.countDocuments(),
    limitMs,
  );
  await agenda.stop();
  // Its last statements must not slow the next contender down.
  await sleep(systemRuntime, 1_000);
  return rate;
}
