// A row is changed by hand in a large copy with default options, right after a comparison, which is the worst moment:
// `npm run bench:sync-compare -w @quorate/table-sync`. It mostly waits. `SCALE=0.1` makes a quick run.
import { startPostgres } from '@quorate/testing';
import { readable, reportTable } from '@quorate/testing/bench';
import { DURABLE, fill, follower, pgbench, scaled, secondsUntil, sql } from './sync-stage.js';

const ROWS = scaled(1_000_000);
/** The run's record of the comparisons of its only table. */
const RECORD = `(select substr(position, 3)::jsonb -> 0 -> 1 from sync_position where starts_with(name, chr(3)))`;

await using origin = await startPostgres({ settings: DURABLE });
await using copies = await startPostgres({ settings: DURABLE });
await fill(origin.url, ROWS);
await pgbench(copies.url, '-i', '-I', 'dtp');
await sql(origin.url, 'create publication p for table pgbench_accounts');
const running = await follower(origin.url, copies.url, 'own');
await secondsUntil(origin.url, `select from pg_replication_slots where slot_name = 'own'`);
await secondsUntil(copies.url, `select where ${RECORD} ? 'verifiedAtMs'`);
const [{ cost } = {}] = await sql(copies.url, `select ${RECORD} ->> 'costMs' as cost`);

await sql(copies.url, 'update pgbench_accounts set abalance = 7 where aid = 1');
const foundAfter = await secondsUntil(copies.url, `select where ${RECORD} ->> 'repairs' = '1'`);
const repairedAfter = await secondsUntil(
  copies.url,
  'select from pgbench_accounts where aid = 1 and abalance = 0',
);
await running.stop();

reportTable(`One wrong row in a copy of ${readable(ROWS)} rows`, {
  'default options': {
    'until it is found, s': readable(foundAfter),
    'then until it is repaired, s': readable(repairedAfter),
    'one comparison on the source, ms': readable(Number(cost)),
    'share of one connection, %': readable(Number(cost) / 10 / foundAfter),
  },
});
