// Rows per second that `pgChanges` and `pg-logical-replication` read, from slots of their own that hold the same transactions,
// in turns. The time of the client alone is the part that they decide; the rest is the server's.
import type { EventEmitter } from 'node:events';
import { systemRuntime } from '@quorate/runtime';
import { pgChanges } from '@quorate/sql/pg-changes';
import { freshDatabase } from '@quorate/testing';
import { loadPeers, median } from '@quorate/testing/bench';
import pg from 'pg';

/** The part of the peer's `LogicalReplicationService` that is used. */
interface Service extends EventEmitter {
  subscribe(plugin: object, slot: string): Promise<unknown>;
  acknowledge(lsn: string): Promise<unknown>;
  stop(): Promise<unknown>;
}
const load = loadPeers({ 'pg-logical-replication': '2.7.0' });
const { LogicalReplicationService, PgoutputPlugin } = load('pg-logical-replication') as {
  LogicalReplicationService: new (options: object) => Service;
  PgoutputPlugin: new (options: object) => object;
};

const ROUNDS = 7;
const TRANSACTIONS = 500;
const ROWS = TRANSACTIONS * 100;

const database = await freshDatabase('postgres');
const pool = new pg.Pool({ connectionString: database.url, max: 1 });
await pool.query(
  `create table item (id int primary key, name text, price numeric, made timestamptz, tags text)`,
);
await pool.query('create publication bench for table item');
for (const slot of ['bench_ours', 'bench_theirs'])
  await pool.query(`select pg_create_logical_replication_slot('${slot}', 'pgoutput')`);

async function write(): Promise<void> {
  await pool.query('truncate item');
  for (let at = 0; at < TRANSACTIONS; at++) {
    await pool.query(
      `insert into item select ${String(at * 100)} + i, 'item ' || i, i * 1.5, now(), 'red, green, blue' from generate_series(1, 100) i`,
    );
  }
}

async function ours(): Promise<void> {
  let rows = 0;
  const connect = (): pg.Client =>
    new pg.Client({ connectionString: database.url, replication: 'database' } as pg.ClientConfig);
  for await (const batch of pgChanges({
    connect,
    slot: 'bench_ours',
    publication: 'bench',
    types: pg.types,
  })) {
    for (const change of batch.changes) if (change.kind === 'insert') rows++;
    batch.acknowledge();
    if (rows === ROWS) return;
  }
}

async function theirs(): Promise<void> {
  let rows = 0;
  const service = new LogicalReplicationService({ connectionString: database.url });
  const plugin = new PgoutputPlugin({ protoVersion: 1, publicationNames: ['bench'] });
  const read = new Promise<string>((resolve, reject) => {
    service.on('error', reject);
    service.on('data', (lsn: string, message: { readonly tag: string }) => {
      if (message.tag === 'insert') rows++;
      if (message.tag === 'commit' && rows === ROWS) resolve(lsn);
    });
  });
  const subscribed = service.subscribe(plugin, 'bench_theirs').catch(() => undefined);
  await service.acknowledge(await read);
  await service.stop();
  await subscribed;
}

interface Figures {
  readonly perSecond: number[];
  readonly cpuUsPerRow: number[];
}
async function measure(read: () => Promise<void>, figures: Figures | undefined): Promise<void> {
  const cpu = process.cpuUsage();
  const start = systemRuntime.monotonic();
  await read();
  const { user, system } = process.cpuUsage(cpu);
  figures?.perSecond.push((ROWS * 1000) / (systemRuntime.monotonic() - start));
  figures?.cpuUsPerRow.push((user + system) / ROWS);
}

const results = {
  pgChanges: { perSecond: [], cpuUsPerRow: [] } as Figures,
  'pg-logical-replication': { perSecond: [], cpuUsPerRow: [] } as Figures,
};
for (let round = 0; round <= ROUNDS; round++) {
  await write();
  // The first round only warms up.
  const pairs = [
    [ours, results.pgChanges],
    [theirs, results['pg-logical-replication']],
  ] as const;
  for (const [read, figures] of round % 2 === 0 ? pairs : [...pairs].reverse())
    await measure(read, round === 0 ? undefined : figures);
}
console.table(
  Object.entries(results).map(([reader, { perSecond, cpuUsPerRow }]) => ({
    reader,
    'rows /s': median(perSecond).toFixed(0),
    'client µs per row': median(cpuUsPerRow).toFixed(2),
  })),
);
await pool.end();
for (const slot of ['bench_ours', 'bench_theirs']) {
  const admin = new pg.Client({ connectionString: database.url });
  await admin.connect();
  await admin.query(`select pg_drop_replication_slot('${slot}')`);
  await admin.end();
}
await database.drop();
