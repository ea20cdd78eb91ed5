// The delay of a large table's changes while a small table beside it is migrated and loaded again:
// `npm run bench:sync-reload -w @quorate/table-sync`. Both servers wait for the disk. `SCALE=0.1` makes a quick run.
import { sleep, systemRuntime } from '@quorate/runtime';
import { startPostgres } from '@quorate/testing';
import { median, readable, reportTable } from '@quorate/testing/bench';
import pg from 'pg';
import { DURABLE, fill, follower, pgbench, scaled, secondsUntil, sql, until } from './sync-stage.js';

const ROWS = scaled(1_000_000);
const ROUNDS = Number(process.env['ROUNDS'] ?? 5);
const WRITE_EVERY_MS = 10;
const SMALL = `create table language (id int primary key, name varchar(20), rank int);
  alter table pgbench_accounts add foreign key (bid) references pgbench_branches`;

await using origin = await startPostgres({ settings: DURABLE });
await using copies = await startPostgres({ settings: DURABLE });
await fill(origin.url, ROWS);
await pgbench(copies.url, '-i', '-I', 'dtp');
for (const { url } of [origin, copies]) await sql(url, SMALL);
await sql(
  origin.url,
  'insert into language select n, n, n from generate_series(1, 16) n; create publication p for all tables',
);
const running = await follower(origin.url, copies.url, 'own');
await secondsUntil(origin.url, `select from pg_replication_slots where slot_name = 'own'`);
for (const { url } of [origin, copies]) await sql(url, 'analyze; checkpoint');

const [source, copy] = [new pg.Client(origin.url), new pg.Client(copies.url)];
await Promise.all([source.connect(), copy.connect()]);
let balance = 0;

/** The milliseconds until a change of the large table is in the copy. */
async function delayMs(): Promise<number> {
  await source.query('update pgbench_accounts set abalance = $1 where aid = 1', [++balance]);
  const began = systemRuntime.monotonic();
  const arrived = 'select from pgbench_accounts where aid = 1 and abalance = $1';
  await until(async () => (await copy.query(arrived, [balance])).rowCount === 1, 2);
  return systemRuntime.monotonic() - began;
}

/** The longest delay from before `work` until a second after it. */
async function longestDelayMs(work: () => Promise<unknown>): Promise<number> {
  let [longest, isDone] = [0, false as boolean];
  const done = work()
    .then(() => sleep(systemRuntime, 1_000))
    .finally(() => (isDone = true));
  while (!isDone) {
    longest = Math.max(longest, await delayMs());
    await sleep(systemRuntime, WRITE_EVERY_MS);
  }
  await done;
  return longest;
}

/** Gives a column new values that the log lacks, and waits until the reload has brought them. */
async function migrate(table: string, column: string, round: number): Promise<void> {
  await sql(origin.url, `alter table ${table} alter ${column} type int using ${-1 - round}`);
  await secondsUntil(copies.url, `select from ${table} having bool_and(${column} = ${-1 - round})`);
}

const cases: Readonly<Record<string, (round: number) => Promise<unknown>>> = {
  'no migration': () => Promise.resolve(),
  'of a table of 16 rows': (round) => migrate('language', 'rank', round),
  'of a small table that the large one refers to': (round) => migrate('pgbench_branches', 'bbalance', round),
};
const delays = new Map(Object.keys(cases).map((name) => [name, [] as number[]]));
for (let round = 0; round < ROUNDS; round++)
  for (const [name, work] of Object.entries(cases))
    delays.get(name)?.push(await longestDelayMs(() => work(round)));
await Promise.all([source.end(), copy.end(), running.stop()]);

reportTable(
  `The longest delay of a table of ${readable(ROWS)} rows during a migration`,
  Object.fromEntries(
    [...delays].map(([name, all]) => [
      name,
      { 'median of the rounds, ms': readable(median(all)), 'worst round, ms': readable(Math.max(...all)) },
    ]),
  ),
);
