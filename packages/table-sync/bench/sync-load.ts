// The first load of pgbench's tables beside PostgreSQL's own subscription: `npm run bench:sync-load -w @quorate/table-sync`.
// Both servers wait for the disk. `SCALE=0.1 ROUNDS=1` makes a quick run.
import { startPostgres } from '@quorate/testing';
import { median, readable, reportTable } from '@quorate/testing/bench';
import { cpuSeconds, DURABLE, fill, follower, pgbench, scaled, secondsUntil, sql } from './sync-stage.js';

const ROWS = scaled(2_000_000);
const ROUNDS = Number(process.env['ROUNDS'] ?? 5);

await using origin = await startPostgres({ settings: DURABLE });
await using copies = await startPostgres({ settings: DURABLE });
await fill(origin.url, ROWS);
await sql(origin.url, 'create publication p for all tables; checkpoint');

/** The seconds of one load, and its seconds of CPU in each process. */
type Load = Readonly<Record<'seconds' | 'source' | 'between' | 'copy', number>>;

/** Times `load`, which resolves with its seconds and with the CPU time of a process between the servers. */
async function measure(load: (url: string) => Promise<readonly [number, number]>): Promise<Load> {
  await sql(copies.url, 'create database copy');
  const url = copies.database('copy');
  await pgbench(url, '-i', '-I', 'dtp');
  await sql(url, 'checkpoint');
  const before = { source: cpuSeconds(origin.pid), copy: cpuSeconds(copies.pid) };
  const [seconds, between] = await load(url);
  const [source, copy] = [cpuSeconds(origin.pid) - before.source, cpuSeconds(copies.pid) - before.copy];
  const [{ count } = {}] = await sql(url, 'select count(*) from pgbench_accounts');
  if (Number(count) !== ROWS) throw new Error(`the copy has ${String(count)} of ${ROWS} rows`);
  await sql(url, 'drop subscription if exists theirs');
  await sql(copies.url, 'drop database copy with (force)');
  return { seconds, source, between, copy };
}

async function bySync(url: string): Promise<[number, number]> {
  const running = await follower(origin.url, url, 'own');
  const before = cpuSeconds(running.pid);
  const seconds = await secondsUntil(origin.url, `select from pg_replication_slots where slot_name = 'own'`);
  const between = cpuSeconds(running.pid) - before;
  await running.stop();
  await secondsUntil(
    origin.url,
    'select pg_drop_replication_slot(slot_name) from pg_replication_slots where not active and not temporary',
  );
  return [seconds, between];
}

async function bySubscription(url: string): Promise<[number, number]> {
  await sql(url, `create subscription theirs connection '${origin.url}' publication p`);
  return [
    await secondsUntil(url, `select from pg_subscription_rel having bool_and(srsubstate in ('s', 'r'))`),
    0,
  ];
}

const [own, theirs] = [[] as Load[], [] as Load[]];
for (let round = 0; round < ROUNDS; round++) {
  own.push(await measure(bySync));
  theirs.push(await measure(bySubscription));
}

const middle = (loads: readonly Load[], what: keyof Load): number => median(loads.map((load) => load[what]));
const figures = (loads: readonly Load[]): Record<string, string> => {
  const perRow = (what: keyof Load): string => ((1e6 * middle(loads, what)) / ROWS).toFixed(2);
  return {
    'rows per second': readable(ROWS / middle(loads, 'seconds')),
    ratio: (middle(theirs, 'seconds') / middle(loads, 'seconds')).toFixed(2),
    'CPU of the source, µs a row': perRow('source'),
    'of sync': perRow('between'),
    'of the copy': perRow('copy'),
  };
};
reportTable(`A first load of ${readable(ROWS)} rows`, { sync: figures(own), subscription: figures(theirs) });
