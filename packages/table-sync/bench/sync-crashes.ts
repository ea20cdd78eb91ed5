// Copies pgbench's tables under load, and a table of many types, from PostgreSQL to PostgreSQL and to MariaDB, while all three
// servers and both processes are killed. Then each server sums its rows up in SQL.
// `npm run check:sync -w @quorate/table-sync`; `ROUNDS` is how often each is killed, `SEED` decides when.
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { createConnection } from 'mysql2/promise';
import { follower, pgbench, sql, until } from './sync-stage.js';

const ROUNDS = Number(process.env['ROUNDS'] ?? 3);
const random = seededRandom(Number(process.env['SEED'] ?? 1));

/** The type in PostgreSQL and in MariaDB, a random value, and on each server a text of the column `#` that both write alike. */
const TYPES: [string, string, string, string?, string?][] = [
  ['bigint', 'bigint', '9223372036854775807 - (random() * 1e9)::bigint'],
  ['numeric(38,18)', 'decimal(38,18)', '12345678901234567890 + random()::numeric / 7'],
  ['float8', 'double', '1 + random()'],
  ['boolean', 'boolean', 'random() < 0.5', '#::int'],
  [
    'text',
    'longtext',
    `'Grüße 😀 ' || (select string_agg(md5(random()::text), '') from generate_series(1, 200))`,
  ],
  ['bytea', 'blob', `decode('00ff' || md5(random()::text), 'hex')`, `encode(#, 'hex')`, 'lower(hex(#))'],
  ['date', 'date', `date '2026-03-29' + (random() * 400)::int`],
  ['time', 'time(6)', 'clock_timestamp()::time', `to_char(#, 'HH24:MI:SS.US')`],
  [
    'timestamp',
    'datetime(6)',
    `timestamp '2026-03-29 02:00' + random() * interval '1 hour'`,
    `to_char(#, 'YYYY-MM-DD HH24:MI:SS.US')`,
  ],
  ['timestamptz', 'timestamp(6) null', 'clock_timestamp()', 'extract(epoch from #)', 'unix_timestamp(#)'],
  ['interval', 'text', `random() * interval '1 year'`],
  ['uuid', 'char(36)', 'gen_random_uuid()'],
  ['jsonb', 'json', `jsonb_build_object('id', 1234567890123456789, 'price', 10.10, 'n', random())`],
  ['numeric[]', 'text', 'array[12345678901234567890.12, random()::numeric, null]'],
  ['point', 'text', 'point(random(), random())'],
];
const allTypes = (side: 0 | 1): string =>
  `create table all_types (id int primary key, ${TYPES.map((type, index) => `c${index} ${type[side]}`).join()})`;
const INSERT = `insert into all_types select (select coalesce(max(id), 0) + 1 from all_types), ${TYPES.map(([, , value]) => value).join()}`;
const IN_MARIADB = `
  create table pgbench_branches (bid int primary key, bbalance int, filler char(88));
  create table pgbench_tellers (tid int primary key, bid int, tbalance int, filler char(84), foreign key (bid) references pgbench_branches (bid));
  create table pgbench_accounts (aid int primary key, bid int, abalance int, filler char(84), foreign key (bid) references pgbench_branches (bid));
  create table pgbench_history (tid int, bid int, aid int, delta int, mtime datetime(6), filler char(22),
    foreign key (tid) references pgbench_tellers (tid), foreign key (aid) references pgbench_accounts (aid));
  ${allTypes(1)}`;

/** A query for the number of rows of each table, and a sum of their hashes. */
function summary(isMariadb: boolean): string {
  const values = TYPES.map(([, , , inPostgres = '#', inMariadb = '#'], index) =>
    (isMariadb ? inMariadb : inPostgres).replace('#', `c${index}`),
  );
  const tables = {
    pgbench_branches: 'bid, bbalance, rtrim(filler)',
    pgbench_tellers: 'tid, bid, tbalance, rtrim(filler)',
    pgbench_accounts: 'aid, bid, abalance, rtrim(filler)',
    pgbench_history: `tid, bid, aid, delta, ${isMariadb ? 'mtime' : `to_char(mtime, 'YYYY-MM-DD HH24:MI:SS.US')`}`,
    all_types: `id, ${values.join()}`,
  };
  const number = (hex: string): string =>
    isMariadb ? `cast(conv(${hex}, 16, 10) as unsigned)` : `('x' || ${hex})::bit(60)::bigint`;
  const lines = Object.entries(tables).map(
    ([name, list]) =>
      `select concat('${name} ', count(*), ' rows ', sum(${number(`left(md5(concat_ws('|', ${list})), 15)`)})) as line from ${name}`,
  );
  return `${lines.join(' union all ')} order by line`;
}

await using source = await isolated('postgres');
await using postgres = await isolated('postgres');
await using mariadb = await isolated('mysql');
const copyUrl = mariadb.url.replace(/mysql$/, 'copy');
const inMariadb = async (text: string, uri = copyUrl): Promise<Record<string, unknown>[]> => {
  const connection = await createConnection({ uri, multipleStatements: true });
  return (await connection.query(text).finally(() => connection.end()))[0] as Record<string, unknown>[];
};
await pgbench(source.url, '-i', '-q', '--foreign-keys');
await sql(source.url, `${allTypes(0)}; ${INSERT}; create publication p for all tables`);
await pgbench(postgres.url, '-i', '-I', 'dtpf');
await sql(postgres.url, allTypes(0));
await inMariadb('create database copy character set utf8mb4', mariadb.url);
await inMariadb(IN_MARIADB);

const load = new AbortController();
/** Repeats work that fails while the source is down. */
async function repeat(work: () => Promise<unknown>): Promise<void> {
  while (!load.signal.aborted)
    await work()
      .catch(() => {})
      .then(() => sleep(systemRuntime, 100));
}
const change = `${INSERT}; update all_types set c0 = c0 - 1, c9 = clock_timestamp() where random() < 0.1; delete from all_types where random() < 0.005`;
const writers = [
  repeat(() => pgbench(source.url, '-n', '-c', '2', '-R', '300', '-T', '2')),
  repeat(() => sql(source.url, change)),
];

// This zone has no 02:30 on 29 March 2026.
process.env['TZ'] = 'Europe/Berlin';
const start = () =>
  Promise.all([
    follower(source.url, postgres.url, 'to_postgres'),
    follower(source.url, copyUrl, 'to_mariadb'),
  ]);
let followers = await start();
const slots = 'select from pg_replication_slots where not temporary and active';
for (let round = 1; round <= ROUNDS; round++) {
  for (const [name, server] of Object.entries({ processes: undefined, postgres, mariadb, source })) {
    await sleep(systemRuntime, 1_000 + 3_000 * random());
    console.log(`round ${round}: killing ${name}`);
    if (server !== undefined) await server.kill().then(() => server.restart());
    else followers = await Promise.all(followers.map(({ kill }) => kill())).then(start);
  }
  // The first round interrupts the loads, and the others the streams.
  await until(async () => (await sql(source.url, slots)).length === 2, 500);
}
load.abort();
await Promise.all(writers);
const [{ end } = {}] = await sql(source.url, `select pg_logical_emit_message(true, 'end', '') as end`);
await until(
  async () => (await sql(source.url, `${slots} and confirmed_flush_lsn >= '${String(end)}'`)).length === 2,
  500,
);
await Promise.all(followers.map((one) => one.stop()));

const results = {
  source: await sql(source.url, summary(false)),
  postgres: await sql(postgres.url, summary(false)),
  mariadb: await inMariadb(summary(true)),
};
const texts = Object.entries(results).map(
  ([name, rows]) => [name, rows.map(({ line }) => `  ${String(line)}`).join('\n')] as const,
);
for (const [name, text] of texts) console.log(`${name}\n${text}`);
const isEqual = new Set(texts.map(([, text]) => text)).size === 1;
console.log(isEqual ? 'No difference.' : 'The copies differ.');
process.exitCode = isEqual ? 0 : 1;
