// From a commit in one service to a commit in another; benchmarks/services.md has the method. `--quick` only shows that it works,
// and `--far` puts both databases a millisecond away.
import { strict as assert } from 'node:assert';
import type { ChildProcess } from 'node:child_process';
import { isolated } from '@quorate/testing';
import {
  ask,
  endScripts,
  median,
  ratio,
  readable,
  recordLibrary,
  reportTable,
  runScript,
} from '@quorate/testing/bench';
import { Client, type Notification } from 'pg';
import { sleep, systemRuntime } from 'quorate/runtime';
import { atDistance } from './defaults/distance.js';
import { CONTENDERS, loadPeer } from './services/contenders.js';
import { type Load, sharedNow, type Site } from './services/contract.js';

const [isQuick, isFar] = ['--quick', '--far'].map((flag) => process.argv.includes(flag));
const [ROUNDS, SIZE] = isQuick ? [1, 0.05] : [3, 1];

/** The number of events is multiplied by a contender's `scale`, except where batches help little. */
const BACKLOGS: Readonly<Record<string, Omit<Load, 'from'> & { readonly scales: boolean }>> = {
  '1,000 keys': { count: 4_000, keys: 1_000, scales: true },
  'one key': { count: 600, keys: 1, scales: true },
  '1 in 100 fails once': { count: 2_000, keys: 1_000, failEvery: 100, scales: false },
};
const TRICKLES = {
  'at 10 a second': { count: 20, meanMs: 100 },
  'at 200 a second': { count: 200, meanMs: 5 },
};

const durable = { settings: { fsync: 'on', full_page_writes: 'on' } };
await using ofOrders = await isolated('postgres', durable);
await using ofStock = await isolated('postgres', durable);
await using redis = await isolated('redis', { settings: { appendonly: 'yes' } });
recordLibrary('bullmq', (loadPeer('bullmq/package.json') as { version: string }).version);

interface Pair {
  readonly publisher: ChildProcess;
  /** A connection to the subscriber's database. */
  readonly observer: Client;
}

async function newDatabase(server: string, name: string): Promise<string> {
  const admin = new Client(server);
  await admin.connect();
  await admin.query(`create database ${name}`).finally(() => admin.end());
  return new URL(name, server).href;
}

async function startPair(contender: string, prefix: string): Promise<Pair> {
  const start = async (role: Site['role'], direct: string): Promise<ChildProcess> => {
    const url = isFar ? await atDistance(direct, 1) : direct;
    const site: Site = { contender, role, url, redisPort: redis.port, prefix };
    const child = runScript(new URL('services/service.ts', import.meta.url), site, undefined);
    await ask(child, undefined);
    return child;
  };
  const [source, target] = [await newDatabase(ofOrders.url, prefix), await newDatabase(ofStock.url, prefix)];
  const observer = new Client(target);
  await observer.connect();
  await observer.query('create table reservation (at bigserial, n int, key text); listen reserved');
  const [publisher] = await Promise.all([start('publisher', source), start('subscriber', target)]);
  return { publisher, observer };
}

let numbered = 0;
const nextNumbers = (count: number): number => (numbered += count) - count;

/** Works a backlog off, checks that each event took effect once, and returns the events per second. */
async function backlogRate({ publisher, observer }: Pair, load: Omit<Load, 'from'>): Promise<number> {
  const count = async (what: string): Promise<number> =>
    Number((await observer.query<{ n: string }>(`select count(${what}) as n from reservation`)).rows[0]?.n);
  await observer.query('truncate reservation');
  await ask(publisher, { fill: { ...load, from: nextNumbers(load.count) } });
  const begunAt = sharedNow();
  await ask(publisher, 'resume');
  for (let done = 0; done < load.count; done = await count('*'))
    await sleep(systemRuntime, done < 0.8 * load.count ? 50 : 10);
  const rate = (1_000 * load.count) / (sharedNow() - begunAt);
  assert.deepEqual([await count('*'), await count('distinct n')], [load.count, load.count]);
  return rate;
}

async function latencies({ publisher, observer }: Pair, count: number, meanMs: number): Promise<number[]> {
  const [from, arrivals] = [nextNumbers(count), new Map<number, number>()];
  const note = ({ payload }: Notification): void => void arrivals.set(Number(payload), sharedNow());
  observer.on('notification', note);
  const commits = await ask<number[]>(publisher, { trickle: { from, count, keys: 1_000 }, meanMs });
  while (arrivals.size < count) await sleep(systemRuntime, 20);
  observer.off('notification', note);
  return commits.map((at, n) => (arrivals.get(from + n) ?? NaN) - at);
}

const pairs = new Map<string, Pair>();
for (const name of Object.keys(CONTENDERS)) pairs.set(name, await startPair(name, `run${pairs.size}`));
const figures = new Map<string, number[]>();
const figuresOf = (name: string, column: string): number[] => figures.get(`${name} ${column}`) ?? [];
const add = (name: string, column: string, ...values: number[]): void =>
  void figures.set(`${name} ${column}`, [...figuresOf(name, column), ...values]);

for (const [at, [column, { scales, ...load }]] of Object.entries(BACKLOGS).entries())
  // The round before the first warms the processes up.
  for (let round = at === 0 ? -1 : 0; round < ROUNDS; round++)
    for (const [name, pair] of pairs) {
      const { scale = 1, retries = false } = CONTENDERS[name] ?? {};
      if (load.failEvery !== undefined && !retries) continue;
      const rate = await backlogRate(pair, { ...load, count: SIZE * load.count * (scales ? scale : 1) });
      if (round >= 0) add(name, column, rate);
    }
for (const [column, { count, meanMs }] of Object.entries(TRICKLES))
  for (let round = 0; round < ROUNDS; round++)
    for (const [name, pair] of pairs) add(name, column, ...(await latencies(pair, SIZE * count, meanMs)));

const [first = ''] = pairs.keys();
function report(title: string, columns: object, cell: (own: number[], ofFirst: number[]) => string): void {
  const rowOf = (name: string): [string, string][] =>
    Object.keys(columns).map((column) => {
      const own = figuresOf(name, column);
      return [column, own.length === 0 ? '' : cell(own, figuresOf(first, column))];
    });
  reportTable(
    title,
    Object.fromEntries([...pairs.keys()].map((name) => [name, Object.fromEntries(rowOf(name))])),
  );
}
report(
  'Events per second from a backlog',
  BACKLOGS,
  (own, ofFirst) => `${readable(median(own))} (${ratio(own, ofFirst).toFixed(2)})`,
);
report('Median ms from commit to commit', TRICKLES, (own) => readable(median(own)));
await endScripts();
for (const { observer } of pairs.values()) await observer.end();
