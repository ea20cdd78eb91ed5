// From a commit in PostgreSQL to a record in Kafka; benchmarks/debezium.md has the method. `--quick` only shows that it works.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { isolated, startKafka } from '@quorate/testing';
import { median, quantile, readable, reportTable } from '@quorate/testing/bench';
import kafkajs from 'kafkajs';
import { Pool } from 'pg';
import { abortable, deferred, retry, sleep, systemRuntime } from 'quorate/runtime';
import { type Contender, CONTENDERS, type Running } from './debezium/contenders.js';

const { warmUps, rounds, backlog, samples } = process.argv.includes('--quick')
  ? { warmUps: 0, rounds: 1, backlog: 2_000, samples: 50 }
  : { warmUps: 3, rounds: 3, backlog: 20_000, samples: 500 };
const KEYS = 1_000;
const MEAN_PAUSE_MS = 20;
const NOTE = 'x'.repeat(180);

interface Figures {
  readonly rate: number;
  readonly latenciesMs: readonly number[];
  readonly peakMiB: number;
}

await using cluster = await startKafka();
if (cluster.isMock) throw new Error('This benchmark needs a JDK 17 and Maven.');
await using postgres = await isolated('postgres', { settings: { fsync: 'on', full_page_writes: 'on' } });
const { brokers } = cluster;
const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
const topicOf = (name: string): string => `outbox.event.${name}`;
const runs = Object.entries(CONTENDERS).map(([title, contender], at) => ({
  title,
  contender,
  name: `run${at}`,
}));

/** The events that Kafka does not have yet, by their numbers. */
const awaited = new Map<number, () => void>();
let lastNumber = 0;

/** Makes the topics, and reads them with a plain consumer. */
async function startWitness(topics: string[]): Promise<kafkajs.Consumer> {
  const [admin, consumer] = [kafka.admin(), kafka.consumer({ groupId: 'witness', maxWaitTimeInMs: 500 })];
  await Promise.all([admin.connect(), consumer.connect()]);
  await admin.createTopics({ topics: topics.map((topic) => ({ topic })), waitForLeaders: false });
  // The first group makes the server create its topic of offsets.
  await retry(systemRuntime, () => admin.fetchOffsets({ groupId: 'witness' }), { attempts: 20 });
  await admin.disconnect();
  await consumer.subscribe({ topics, fromBeginning: true });
  await consumer.run({
    autoCommit: false,
    eachBatch({ batch }) {
      for (const { value } of batch.messages) {
        const { n } = JSON.parse(String(value)) as { n: number };
        awaited.get(n)?.();
        awaited.delete(n);
      }
      return Promise.resolve();
    },
  });
  return consumer;
}

/** The milliseconds from the commit of `count` events until each of them was read from Kafka. */
async function travelMs({ commit }: Running, count: number): Promise<number> {
  const done = deferred<number>();
  let [left, committedAt] = [count, 0];
  const arrived = (): void => {
    if (--left === 0) done.resolve(systemRuntime.monotonic() - committedAt);
  };
  const events = Array.from({ length: count }, () => {
    awaited.set(++lastNumber, arrived);
    return { key: String(lastNumber % KEYS), payload: { n: lastNumber, note: NOTE } };
  });
  await commit(events, () => (committedAt = systemRuntime.monotonic()));
  return done.promise;
}

async function measure(running: Running): Promise<Figures> {
  // The first event may be in Debezium's snapshot. The second shows that it follows the log.
  for (const count of [1, 1, ...Array<number>(warmUps).fill(backlog)]) await travelMs(running, count);
  const rates: number[] = [];
  while (rates.length < rounds) rates.push((1_000 * backlog) / (await travelMs(running, backlog)));
  // A relay needs a moment to finish the backlog, and to notice that it is idle.
  await sleep(systemRuntime, 2_000);
  const singles: Promise<number>[] = [];
  while (singles.length < samples) {
    await sleep(systemRuntime, 2 * MEAN_PAUSE_MS * systemRuntime.random());
    singles.push(travelMs(running, 1));
  }
  const latenciesMs = await Promise.all(singles);
  const status = readFileSync(`/proc/${String(running.relay.pid)}/status`, 'utf8');
  return { rate: median(rates), latenciesMs, peakMiB: Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1_024 };
}

async function run(name: string, contender: Contender): Promise<Figures> {
  const admin = new Pool({ connectionString: postgres.url });
  await admin.query(`create database ${name}`).finally(() => admin.end());
  const url = new URL(name, postgres.url).href;
  const pool = new Pool({ connectionString: url });
  const running = await contender({ name, url, pool, brokers, topic: topicOf(name) });
  const ended = new AbortController();
  const exit = once(running.relay, 'exit').then(() => ended.abort(new Error('the relay has ended')));
  try {
    return await abortable(measure(running), ended.signal);
  } finally {
    running.relay.kill('SIGKILL');
    await exit;
    await running.close();
    await pool.end();
  }
}

const witness = await startWitness(runs.map(({ name }) => topicOf(name)));
const rows: Record<string, Record<string, string>> = {};
let firstRate: number | undefined;
for (const { title, name, contender } of runs) {
  console.error(`Measuring ${title} ...`);
  const { rate, latenciesMs, peakMiB } = await run(name, contender);
  firstRate ??= rate;
  rows[title] = {
    'backlog, per second': readable(rate),
    'relative to the first row': (rate / firstRate).toFixed(2),
    'p50 ms': readable(median(latenciesMs)),
    'p99 ms': readable(quantile(latenciesMs, 0.99)),
    'peak memory, MiB': readable(peakMiB),
  };
}
await witness.disconnect();
reportTable('Commit in PostgreSQL to record in Kafka', rows);
