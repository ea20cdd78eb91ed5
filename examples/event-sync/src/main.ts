// Starts two databases, a broker and two services, kills the services while they work, and compares the databases.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { compiled, freshDatabase, isolated } from '@quorate/testing';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import { brokers } from './brokers.js';
import { PRODUCTS } from './product.js';
import type { ServiceArguments } from './service.js';

const { values } = parseArgs({
  options: {
    broker: { type: 'string', default: 'rabbitmq' },
    changes: { type: 'string', default: '3000' },
    'kill-every': { type: 'string', default: '300' },
    seed: { type: 'string', default: String(Math.floor(systemRuntime.random() * 1e6)) },
  },
});
const choice = brokers[values.broker];
const [changes, killEvery, seed] = [values.changes, values['kill-every'], values.seed].map(Number) as [
  number,
  number,
  number,
];
if (choice === undefined || !(changes >= 1) || !(killEvery >= 0) || !Number.isSafeInteger(seed)) {
  console.error(
    `usage: event-sync --broker ${Object.keys(brokers).join('|')} [--changes 3000] [--kill-every 300] [--seed 1]`,
  );
  process.exit(2);
}

/** The longest time without any progress before the run is given up. */
const STUCK_MS = 60_000;
const started = systemRuntime.monotonic();
const [postgres, mariadb, server] = await Promise.all([
  freshDatabase('postgres'),
  freshDatabase('mysql'),
  choice.server === 'postgres'
    ? freshDatabase('postgres')
    : isolated(choice.server, { settings: choice.settings ?? {} }),
]);
const source = new pg.Client({ connectionString: postgres.url });
await source.connect();
const target = await createConnection(mariadb.url);
await source.query('create table product (id int primary key, name text, cents int, version int)');
await source.query(
  `insert into product select n, 'product ' || n, 100, 0 from generate_series(1, $1::int) n`,
  [PRODUCTS],
);
await target.query(
  'create table product (id int primary key, name text, cents int, version int, events int, disordered int)',
);

const services = new Map<string, ChildProcess>();
const kills = { catalogue: 0, storefront: 0 };
let stopping = false;

async function start(name: keyof typeof kills): Promise<ChildProcess> {
  const given: ServiceArguments = {
    database: name === 'catalogue' ? postgres.url : mariadb.url,
    broker: values.broker,
    brokerUrl: server.url,
    changes,
  };
  const program = await compiled(join(import.meta.dirname, `${name}.ts`));
  const service = fork(program, [JSON.stringify(given)], { execArgv: ['--enable-source-maps'] });
  services.set(name, service);
  service.on('exit', (code) => {
    if (stopping) return;
    // A killed service has no exit code. One that fails by itself would fail again and again.
    if (code !== null) {
      console.error(`the ${name} ended with code ${code}, seed ${seed}`);
      process.exit(1);
    }
    void start(name);
  });
  return service;
}

async function count(): Promise<{ readonly made: number; readonly arrived: number }> {
  const made = await source.query<{ n: string }>('select sum(version) as n from product');
  const [arrived] = await target.query<RowDataPacket[]>('select sum(events) as n from product');
  return { made: Number(made.rows[0]?.n), arrived: Number(arrived[0]?.['n'] ?? 0) };
}

// The storefront first: its group has to exist before there is anything to publish.
await once(await start('storefront'), 'message');
await start('catalogue');
const random = seededRandom(seed);
let killAt = killEvery;
let progressAt = systemRuntime.monotonic();
for (let last = { made: 0, arrived: 0 }; last.made < changes || last.arrived < last.made;) {
  await sleep(systemRuntime, 50);
  const now = systemRuntime.monotonic();
  const next = await count();
  if (next.made !== last.made || next.arrived !== last.arrived) progressAt = now;
  if (now - progressAt > STUCK_MS) break;
  last = next;
  if (process.stdout.isTTY) process.stdout.write(`\r${next.made} changes made, ${next.arrived} arrived `);
  const progress = next.made + next.arrived;
  if (killEvery === 0 || progress < killAt) continue;
  killAt = progress + killEvery * (0.5 + random());
  const name = random() < 0.5 ? 'catalogue' : 'storefront';
  kills[name]++;
  services.get(name)?.kill('SIGKILL');
}

stopping = true;
for (const service of services.values()) {
  service.kill('SIGKILL');
  if (service.exitCode === null && service.signalCode === null) await once(service, 'exit');
}
const faults = await audit();
await source.end();
await target.end();
await Promise.all([postgres, mariadb, server].map((one) => one[Symbol.asyncDispose]()));

if (process.stdout.isTTY) console.log();
const seconds = ((systemRuntime.monotonic() - started) / 1_000).toFixed(1);
console.log(`${values.broker}: ${changes} changes in ${seconds} s, seed ${seed}`);
console.log(`killed: catalogue ${kills.catalogue} times, storefront ${kills.storefront} times`);
for (const fault of faults) console.log(`VIOLATION ${fault}`);
console.log(
  faults.length === 0
    ? 'audit passed: both databases are equal, each event took effect once, in order'
    : 'audit FAILED',
);
process.exit(faults.length === 0 ? 0 : 1);

/** Compares every product, and what its events have done. */
async function audit(): Promise<string[]> {
  const { rows } = await source.query<{ id: number; cents: number; version: number }>(
    'select id, cents, version from product where version > 0 order by id',
  );
  const [copies] = await target.query<RowDataPacket[]>('select * from product');
  const copyOf = new Map(copies.map((copy) => [copy['id'] as number, copy]));
  const problems = rows.flatMap(({ id, cents, version }) => {
    const copy = copyOf.get(id);
    if (copy === undefined) return [`product ${id} is missing`];
    return [
      ...(copy['cents'] === cents && copy['version'] === version
        ? []
        : [
            `product ${id} costs ${cents} (version ${version}), and its copy ${copy['cents']} (${copy['version']})`,
          ]),
      ...(copy['events'] === version
        ? []
        : [`${copy['events']} events took effect for ${version} changes of ${id}`]),
      ...(copy['disordered'] === 0
        ? []
        : [`${copy['disordered']} events of product ${id} came out of order`]),
    ];
  });
  const made = rows.reduce((sum, { version }) => sum + version, 0);
  return made < changes ? [...problems, `only ${made} of ${changes} changes were made`] : problems;
}
