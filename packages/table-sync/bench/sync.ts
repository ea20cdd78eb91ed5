// A copy works off a backlog of pgbench's transactions, beside PostgreSQL's own subscription:
// `npm run bench:sync -w @quorate/table-sync`. Both servers wait for the disk. `SCALE=0.02` makes a quick run.
import { startPostgres } from '@quorate/testing';
import { readable, reportTable } from '@quorate/testing/bench';
import { DURABLE, fill, follower, pgbench, scaled, secondsUntil, sql } from './sync-stage.js';

const SIZES = [scaled(200_000), 10 * scaled(200_000)];
const CLIENTS = 4;
const TRANSACTIONS = CLIENTS * scaled(12_500);
const MARKER = 'create table marker (id int primary key)';

const settings = DURABLE;
await using origin = await startPostgres({ settings, databases: SIZES.map((rows) => `source${rows}`) });
await using copies = await startPostgres({
  settings,
  databases: SIZES.flatMap((rows) => [`own${rows}`, `theirs${rows}`]),
});

const figures: Record<string, Record<string, string>> = {};
function print(what: string, count: number, own: number, theirs: number, megabytes: number): void {
  figures[what] = {
    'sync, per second': readable(count / own),
    'subscription, per second': readable(count / theirs),
    ratio: (theirs / own).toFixed(2),
    'peak memory of sync, MB': readable(megabytes),
  };
}

for (const rows of SIZES) {
  const [source, own, theirs] = [
    origin.database(`source${rows}`),
    copies.database(`own${rows}`),
    copies.database(`theirs${rows}`),
  ];
  await fill(source, rows);
  await sql(source, `${MARKER}; create publication p for all tables`);
  for (const url of [own, theirs]) await pgbench(url, '-i', '-I', 'dtp').then(() => sql(url, MARKER));
  await sql(source, 'checkpoint');

  let running = await follower(source, own, `own${rows}`);
  await secondsUntil(source, `select from pg_replication_slots where slot_name = 'own${rows}'`);
  await running.stop();
  await sql(own, 'checkpoint');
  await sql(theirs, `create subscription theirs${rows} connection '${source}' publication p`);
  await secondsUntil(theirs, `select from pg_subscription_rel having bool_and(srsubstate = 'r')`);
  await sql(theirs, `alter subscription theirs${rows} disable`);
  await pgbench(
    `${source}?options=-csynchronous_commit%3Doff`,
    '-n',
    '-c',
    String(CLIENTS),
    '-t',
    String(TRANSACTIONS / CLIENTS),
  );
  await sql(source, 'insert into marker values (1)');
  await sql(own, 'checkpoint');
  running = await follower(source, own, `own${rows}`);
  const ownStream = await secondsUntil(own, 'select from marker');
  const streamMegabytes = await running.stop();
  await sql(own, 'checkpoint');
  await sql(theirs, `alter subscription theirs${rows} enable`);
  const theirStream = await secondsUntil(theirs, 'select from marker');
  print(
    `backlog of ${readable(TRANSACTIONS)} transactions on ${readable(rows)} rows`,
    TRANSACTIONS,
    ownStream,
    theirStream,
    streamMegabytes,
  );
  await sql(theirs, `drop subscription theirs${rows}`);
}
reportTable("A backlog of pgbench's transactions", figures);
