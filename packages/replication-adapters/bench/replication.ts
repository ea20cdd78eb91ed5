// The price of each mode: `npm run bench -w @quorate/replication-adapters`.
//
// Three nodes in this process, each with a copy of its own on one private server, beside the same writes into the bare
// server; on Redis also beside its own replication with WAIT. All writers share the process, so the figures are ratios at
// the cost of one core. Then: how fast a new node copies.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import {
  type GroupOptions,
  memoryStore,
  type PrimaryReplicated,
  type Replicated,
  type ReplicaStore,
  replicate,
} from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { sleep, systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import { median, ratio, readable, reportNote, reportTable } from '@quorate/testing/bench';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { Redis } from 'ioredis';
import pg from 'pg';

const WRITERS = 64;
const KEYS = 10_000;
const ROUND_MS = 700;
const ROUNDS = 3;
const VALUE = 'x'.repeat(256);
const MEMBERS = ['a', 'b', 'c'];

interface Subject {
  readonly name: string;
  readonly write: (key: string) => Promise<unknown>;
}

const server = await isolated('postgres', { settings: { fsync: 'on', full_page_writes: 'on' } });
const pool = new pg.Pool({ connectionString: server.url, max: 16 });
pool.on('error', () => undefined);
const db = pgDatabase(pool);
await pool.query('create table bare (key text primary key, value text not null)');
const redisServers = await Promise.all([isolated('redis'), isolated('redis'), isolated('redis')]);
const [redis, ...redisReplicas] = redisServers.map(({ url }) => new Redis(url)) as [Redis, Redis, Redis];
for (const replica of redisReplicas)
  await replica.call('REPLICAOF', '127.0.0.1', String(redisServers[0].port));
const bareRedis = new Redis((await isolated('redis')).url);

type Start = (common: GroupOptions<string>) => Promise<Replicated<string>>;
let groups = 0;
const running: Replicated<string>[] = [];

/** Starts three nodes, and returns one that takes writes itself. */
async function group(
  start: Start,
  store: (name: string) => Promise<ReplicaStore>,
): Promise<Replicated<string>> {
  const network = createMemoryNetwork();
  const name = `group ${String(++groups)}`;
  const nodes = await Promise.all(
    MEMBERS.map(async (self) =>
      start({
        members: MEMBERS,
        transport: createTransport(network.link(self)),
        store: await store(`${name} ${self}`),
      }),
    ),
  );
  running.push(...nodes);
  await nodes[0]?.write('first', VALUE, { timeoutMs: 60_000 });
  const writer = nodes.find(
    (node) => !('stepDown' in node) || (node as PrimaryReplicated<string>).status().role === 'primary',
  );
  if (writer === undefined) throw new Error('there is no primary');
  return writer;
}

const MODES: readonly (readonly [string, Start])[] = [
  ['async', (common) => replicate({ ...common, mode: 'primary', ack: 'async' })],
  [
    'semi-sync, one replica',
    (common) => replicate({ ...common, mode: 'primary', ack: 'semi-sync', copies: 1 }),
  ],
  ['sync, one replica', (common) => replicate({ ...common, mode: 'primary', ack: 'sync', copies: 1 })],
  ['quorum, W=2 of 3', (common) => replicate({ ...common, mode: 'quorum', w: 2 })],
  ['multi-primary', (common) => replicate({ ...common, mode: 'multi-primary' })],
  ['causal', (common) => replicate({ ...common, mode: 'causal' })],
];

/** Writes per second and the median latency, over interleaved rounds. The first subject is 1. */
async function compare(title: string, subjects: readonly Subject[]): Promise<void> {
  const rates = new Map<string, number[]>();
  const latencies = new Map<string, number[]>();
  for (let round = 0; round <= ROUNDS; round++) {
    for (const { name, write } of subjects) {
      const times: number[] = [];
      const startMs = systemRuntime.monotonic();
      await Promise.all(
        Array.from({ length: WRITERS }, async () => {
          while (systemRuntime.monotonic() - startMs < ROUND_MS) {
            const beginMs = systemRuntime.monotonic();
            await write(`key ${String(Math.floor(systemRuntime.random() * KEYS))}`);
            times.push(systemRuntime.monotonic() - beginMs);
          }
        }),
      );
      // The first round warms up.
      if (round === 0) continue;
      const seconds = (systemRuntime.monotonic() - startMs) / 1_000;
      rates.set(name, [...(rates.get(name) ?? []), times.length / seconds]);
      latencies.set(name, [...(latencies.get(name) ?? []), median(times)]);
    }
  }
  const limit = rates.get(subjects[0]?.name ?? '') ?? [];
  reportTable(
    `${title}, ${String(WRITERS)} writers, 256 bytes`,
    Object.fromEntries(
      [...rates].map(([name, rate]) => [
        name,
        {
          'writes per second': readable(median(rate)),
          'relative to the first row': readable(ratio(rate, limit)),
          'p50 ms': median(latencies.get(name) ?? []).toFixed(1),
        },
      ]),
    ),
  );
}

/** The mode consensus has no store: its log is in files that are synced. */
const folder = await mkdtemp(join(tmpdir(), 'quorate-bench-'));
const consensus = await group(
  async ({ transport }) => {
    const id = transport.self;
    const log = await startNode({
      core: (recovered, seed) =>
        createRaft({ id, membership: { voters: MEMBERS, learners: [] }, recovered, seed }),
      codec: raftCodec({ group: 'bench' }),
      transport,
      storage: createFileLog({ directory: join(folder, id) }),
      stateMachine: new KvMachine(),
    });
    await transport.start();
    return replicate({ mode: 'consensus', log });
  },
  () => Promise.resolve(memoryStore()),
);

const postgresModes: Subject[] = [];
const redisModes: Subject[] = [];
for (const [name, start] of MODES) {
  const onPostgres = await group(start, (copy) => sqlStore(db, { name: copy }));
  postgresModes.push({ name, write: (key) => onPostgres.write(key, VALUE) });
  const onRedis = await group(start, (copy) => Promise.resolve(redisStore(bareRedis, { name: copy })));
  redisModes.push({ name, write: (key) => onRedis.write(key, VALUE) });
}

await compare('PostgreSQL', [
  {
    name: 'bare, one row each',
    write: (key) =>
      pool.query('insert into bare values ($1, $2) on conflict (key) do update set value = excluded.value', [
        key,
        VALUE,
      ]),
  },
  ...postgresModes,
  { name: 'consensus, in files', write: (key) => consensus.write(key, VALUE) },
]);
const waiting = Array.from({ length: WRITERS }, () => redis.duplicate());
let turn = 0;
await compare('Redis', [
  { name: 'bare SET', write: (key) => bareRedis.set(key, VALUE) },
  {
    name: 'SET and WAIT 1',
    write: async (key) => {
      // WAIT holds up its connection, so each writer has its own.
      const own = waiting[turn++ % WRITERS] ?? redis;
      await Promise.all([own.set(key, VALUE), own.wait(1, 1_000)]);
    },
  },
  ...redisModes,
]);

await Promise.all(running.map((node) => node.close()));

// A new node copies what the others have.
const ENTRIES = 100_000;
const full = memoryStore();
const first = await replicate<string>({
  mode: 'causal',
  members: ['x'],
  store: full,
  transport: createTransport(createMemoryNetwork().link('x')),
});
for (let n = 0; n < ENTRIES; n += 1_000) {
  await Promise.all(Array.from({ length: 1_000 }, (_, at) => first.write(`key ${String(n + at)}`, VALUE)));
}
await first.close();
{
  const network = createMemoryNetwork();
  const start = (self: string, store: ReplicaStore): Promise<Replicated<string>> =>
    replicate<string>({
      mode: 'causal',
      members: ['x', 'y'],
      store,
      transport: createTransport(network.link(self)),
    });
  await start('x', full);
  const beginMs = systemRuntime.monotonic();
  const copy = await start('y', memoryStore());
  await copy.read('key 1', { timeoutMs: 60_000 });
  const seconds = (systemRuntime.monotonic() - beginMs) / 1_000;
  reportNote(`A new node copies ${(ENTRIES / seconds).toFixed(0)} entries a second.`);
}

await rm(folder, { recursive: true });
await sleep(systemRuntime, 0);
process.exit(0);
