/**
 * `quorate()` with default options beside DBOS, graphile-worker and pg-boss, on one private PostgreSQL with fsync on.
 * benchmarks/quorate.md describes the method. `--quick` only shows that the benchmark works; `--profile DIR` writes a CPU profile
 * of each service; `--tasks` measures only tasks: their two latencies and their backlog. `--backlog` measures only the latter.
 * `--limit` runs the benchmark of benchmarks/task-limit.md instead.
 */
import { parseArgs } from 'node:util';
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import {
  ask,
  endScripts,
  installPeers,
  median,
  quantile,
  ratio,
  readable,
  reportTable,
  runScript,
} from '@quorate/testing/bench';
import { Client } from 'pg';
import { measureBacklogs, measureLimit } from './defaults/backlogs.js';
import { atDistance } from './defaults/distance.js';
import { VERSIONS } from './defaults/peers.js';
import type { Library, Setup } from './defaults/service.js';
import { measureTasks } from './defaults/tasks.js';
import type { Commit, Workloads } from './defaults/workloads.js';

const {
  quick,
  tasks,
  backlog: onlyBacklog,
  limit,
  profile,
} = parseArgs({
  options: {
    quick: { type: 'boolean' },
    tasks: { type: 'boolean' },
    backlog: { type: 'boolean' },
    limit: { type: 'boolean' },
    profile: { type: 'string' },
  },
}).values;
const { rounds, roundMs, backlog, samples, settleMs, idleMs } = quick
  ? { rounds: 1, roundMs: 200, backlog: 1_000, samples: 4, settleMs: 0, idleMs: 2_000 }
  : { rounds: 5, roundMs: 1_200, backlog: 10_000, samples: 60, settleMs: 30_000, idleMs: 30_000 };
const QUIET_EVENTS_PER_SECOND = 4;
const STEADY_EVENTS_PER_SECOND = 100;
const DISTANT = { roundTripMs: 1, commitMs: 5 };

interface Service {
  readonly library: Library;
  run<Name extends keyof Workloads>(
    name: Name,
    ...args: Parameters<Workloads[Name]>
  ): ReturnType<Workloads[Name]>;
}

const peers = installPeers(VERSIONS);
const server = await isolated('postgres', {
  settings: {
    fsync: 'on',
    full_page_writes: 'on',
    wal_level: 'replica',
    max_prepared_transactions: '0',
    // No checkpoint falls into one contender's turn.
    max_wal_size: '4GB',
    shared_buffers: '512MB',
    shared_preload_libraries: 'pg_stat_statements',
  },
});
const admin = new Client({ connectionString: server.url });
await admin.connect();
/** The address at which the services reach the server. */
let address = server.url;

const stage = { peers, profile, database };
if (limit) await measureLimit(stage, { rounds, count: 1_000 });
else {
  if (!onlyBacklog) await measureNews();
  await measureBacklogs(stage, { rounds: Math.min(rounds, 3), count: backlog / 2 });
  if (!tasks && !onlyBacklog) await measureServices();
}
await admin.end();
await server.stop();

async function database(name: string): Promise<string> {
  await admin.query(`create database ${databaseOf(name)}`);
  return urlOf(name);
}

async function measureNews(): Promise<void> {
  const [handler, publisher] = [await startAlone('Quorate'), await start('Quorate', true)];
  await measureTasks({
    ...{ samples: Math.ceil(samples / 3), peers, profile },
    database,
    event: async () => median(await handler.run('latencies', [await publisher.run('order')])),
  });
  await admin.query(`drop database ${databaseOf('Quorate')} with (force)`);
}

async function measureServices(): Promise<void> {
  const ours = await startAlone('Quorate');
  const queues = [ours, await startAlone('graphile-worker'), await startAlone('pg-boss')];
  const dbos = await startAlone('DBOS');
  await measureIdle([...queues, dbos]);

  const plain = await startAlone('a plain INSERT (baseline)');
  await measureRates('Orders with an event, 8 at a time', [...queues, plain], (one) =>
    one.run('orders', 8, roundMs),
  );
  await measureRates(`A backlog of ${backlog.toLocaleString('en')} events`, queues, (one) =>
    one.run('backlog', backlog),
  );
  for (const service of queues) await vacuum(service);
  await measureLatency('Commit to handler, in the same process', queues, queues);
  const publishers = await Promise.all(queues.map(({ library }) => start(library, true)));
  await measureLatency('Commit to handler, from another process', publishers, queues);
  await measureSteadyLatency(`Commit to handler, at ${STEADY_EVENTS_PER_SECOND} events a second`, queues);
  for (const width of [32, 1])
    await measureRates(`Sagas with an id, ${width} at a time`, [ours, dbos], (one) =>
      one.run('sagas', width, roundMs),
    );
  const byHand = [await startAlone('two advisory lock calls'), await startAlone('two updates of a row')];
  await measureRates('Locks, in sequence', [ours, ...byHand], (one) => one.run('locks', roundMs / 2));

  for (const service of [...queues, plain, dbos]) await service.run('verify');
  await endScripts();
  await measureDistant([ours, dbos, ...queues.slice(1)]);
}

/** The same services anew, with a server that answers and commits as one in another zone does. */
async function measureDistant(near: readonly Service[]): Promise<void> {
  address = await atDistance(server.url, DISTANT.roundTripMs);
  const restart = async ({ library }: Service): Promise<Service> => {
    await admin.query(`drop database ${databaseOf(library)} with (force)`);
    return startAlone(library);
  };
  const far: Service[] = [];
  for (const service of near) far.push(await restart(service));
  const farQueues = far.filter(({ library }) => library !== 'DBOS');
  await admin.query('alter system set commit_siblings = 0');
  await admin.query(`alter system set commit_delay = ${DISTANT.commitMs * 1_000}`);
  await admin.query('select pg_reload_conf()');

  await measureRates('A distant database: orders with an event, 8 at a time', farQueues, (one) =>
    one.run('orders', 8, roundMs),
  );
  await measureLatency('A distant database: commit to handler', farQueues, farQueues);
  await measureRates('A distant database: sagas with an id, 32 at a time', far.slice(0, 2), (one) =>
    one.run('sagas', 32, roundMs),
  );
  for (const service of far) await service.run('verify');
  await endScripts();
}

/** Starts a service with a database of its own. */
async function startAlone(library: Library): Promise<Service> {
  await admin.query(`create database ${databaseOf(library)}`);
  return start(library, false);
}

async function start(library: Library, onlyPublishes: boolean): Promise<Service> {
  const setup: Setup = { library, url: urlOf(library), peers, onlyPublishes };
  const child = runScript(new URL('defaults/service.ts', import.meta.url), setup, profile);
  await ask(child, undefined);
  return { library, run: (...command) => ask(child, command) as never };
}

function urlOf(library: string): string {
  return new URL(`/${databaseOf(library)}`, address).href;
}

function databaseOf(library: string): string {
  return library.toLowerCase().replaceAll(/\W/g, '_');
}

/** Until the server removes the dead rows of a backlog by itself, a queue may have to read past them. */
async function vacuum({ library }: Service): Promise<void> {
  const client = new Client({ connectionString: urlOf(library) });
  await client.connect();
  await client.query('vacuum');
  await client.end();
}

/** The server counts the statements, and then stops counting, which would slow the other measurements. */
async function measureIdle(services: readonly Service[]): Promise<void> {
  await admin.query('create extension pg_stat_statements');
  await sleep(systemRuntime, settleMs);
  await admin.query('select pg_stat_statements_reset()');
  await sleep(systemRuntime, idleMs);
  const { rows } = await admin.query<{ datname: string; calls: string }>(
    'select datname, sum(calls) as calls from pg_stat_statements join pg_database on oid = dbid group by datname',
  );
  await admin.query(`alter system set pg_stat_statements.track = 'none'`);
  await admin.query('select pg_reload_conf()');
  const cellsOf = (library: Library): Record<string, string> => {
    const calls = Number(rows.find(({ datname }) => datname === databaseOf(library))?.calls ?? 0);
    return { 'statements per second': readable((calls * 1_000) / idleMs) };
  };
  reportTable(
    'An idle service',
    Object.fromEntries(services.map(({ library }) => [library, cellsOf(library)])),
  );
}

/** The services take turns, and each round begins with another one. An extra round at the start warms them up. */
async function measureRates(
  title: string,
  services: readonly Service[],
  measure: (service: Service) => Promise<number>,
): Promise<void> {
  const all = services.map((service) => ({ service, rates: [] as number[] }));
  for (let round = 0; round <= rounds; round++) {
    const first = round % all.length;
    for (const { service, rates } of [...all.slice(first), ...all.slice(0, first)]) {
      const rate = await measure(service);
      if (round > 0) rates.push(rate);
    }
  }
  const rows = all.map(({ service, rates }) => {
    const cells = {
      'per second': readable(median(rates)),
      'slowest round': readable(Math.min(...rates)),
      'fastest round': readable(Math.max(...rates)),
      'Quorate ÷ this': ratio(all[0]?.rates ?? [], rates).toFixed(2),
    };
    return [service.library, cells] as const;
  });
  reportTable(title, Object.fromEntries(rows));
}

/** The senders take turns, one order at a time. Random pauses keep the orders out of step with any polling. */
async function measureLatency(
  title: string,
  senders: readonly Service[],
  handlers: readonly Service[],
): Promise<void> {
  const meanPauseMs = 1_000 / QUIET_EVENTS_PER_SECOND / senders.length;
  const warmUp = Math.ceil(samples / 5);
  const commits = senders.map((): Commit[] => []);
  for (let sample = 0; sample < warmUp + samples; sample++) {
    for (const [at, sender] of senders.entries()) {
      const pause = sleep(systemRuntime, meanPauseMs * (0.5 + systemRuntime.random()));
      commits[at]?.push(await sender.run('order'));
      await pause;
    }
  }
  const rows: Record<string, Record<string, string>> = {};
  for (const [at, handler] of handlers.entries()) {
    const taken = (await handler.run('latencies', commits[at] ?? [])).slice(warmUp);
    rows[handler.library] = { 'p50 ms': readable(median(taken)), 'p90 ms': readable(quantile(taken, 0.9)) };
  }
  reportTable(title, rows);
}

/** The services take turns, a round each. An extra round at the start warms them up. */
async function measureSteadyLatency(title: string, services: readonly Service[]): Promise<void> {
  const all = services.map((service) => ({ service, taken: [] as number[] }));
  for (let round = 0; round <= rounds; round++)
    for (const { service, taken } of all) {
      const commits = await service.run('steadyOrders', STEADY_EVENTS_PER_SECOND, 2 * roundMs);
      const latencies = await service.run('latencies', commits);
      if (round > 0) taken.push(...latencies);
    }
  const rows = all.map(
    ({ service, taken }) =>
      [
        service.library,
        { 'p50 ms': readable(median(taken)), 'p99 ms': readable(quantile(taken, 0.99)) },
      ] as const,
  );
  reportTable(title, Object.fromEntries(rows));
}
