// What the log does not carry: rewritten tables, labels of enums, generated columns, and an order for rows in a cycle.
import { main } from '@quorate/outbox-and-event-sync/cli';
import { sqlTable, sqlTables } from '@quorate/outbox-and-event-sync/sync';
import { isolated } from '@quorate/testing';
import { afterAll, expect, it } from 'vitest';
import { follow, logOf, mysql, type Place, postgresAt, postgresOn } from './sync-support.js';

const server = await isolated('postgres', { settings: { max_replication_slots: '20' } });
afterAll(() => server.stop());

const two = () => Promise.all([postgresOn(server), postgresOn(server)]);
const rowsOf = ({ sql }: Place, table = 't') => sql(`select * from ${table} order by id`);

it.each([
  ['a table', ''],
  ['a partitioned table', 'partition by range (id); create table part partition of t default'],
])('%s is loaded anew after a change of values that the log lacks, and only then', async (_, parts) => {
  const [source, copy] = await two();
  await copy.sql('create table t (id int primary key, n int, moods text, s int)');
  await source.sql(`create type mood as enum ('a', 'b'); create domain moods as mood[];
    create table t (id int primary key, n int, moods moods) ${parts}; insert into t values (1, 1, '{a}');
    create publication p for table t with (publish_via_partition_root)`);
  const reports: string[] = [];
  const log = { ...logOf(source), onError: ({ message }: Error) => void reports.push(message) };
  const loadsAfter = async (statement: string) => {
    reports.length = 0;
    await source.sql(statement);
    const run = follow(source, sqlTables({ db: copy.db }), log);
    await run.caughtUp();
    await run.stop();
    return reports.filter((report) => report.includes('COPY_OUTDATED')).length;
  };
  await loadsAfter('select');
  for (const [statement, loads] of [
    ['alter table t add s int default random() * 100; alter table t alter s drop default', 1],
    ['vacuum full t', 0],
    ['alter table t alter n set default 3', 0],
    [`truncate t; insert into t values (2, 2, '{a,b}')`, 0],
    ['alter table t alter n type int using n * 100', 1],
    [`alter type mood rename value 'a' to 'z'`, 1],
  ] as const) {
    expect(await loadsAfter(statement), statement).toBe(loads);
    expect(await rowsOf(copy), statement).toEqual(await source.sql('select id, n, moods::text, s from t'));
  }
});

it('a rewrite is noticed while the stream runs and no row follows', async () => {
  const [source, copy] = await two();
  for (const { sql } of [source, copy]) await sql('create table t (id int primary key, n int)');
  await source.sql('insert into t values (1, 1); create publication p for table t');
  await follow(source, sqlTables({ db: copy.db }), { ...logOf(source), timeoutMs: 6_000 }).caughtUp();
  await source.sql('alter table t alter n type int using n * 100');
  await expect.poll(() => rowsOf(copy), { timeout: 40_000 }).toEqual([[1, 100]]);
});

it('a plain column in the place of a generated one is refused before anything is written', async () => {
  const [source, copy] = await two();
  const twice = 'twice int generated always as (2 * id) stored';
  await source.sql(`create table t (id int primary key, ${twice}); insert into t values (1);
    create publication p for table t`);
  await copy.sql('create table t (id int primary key, twice int)');
  for (const to of [sqlTables({ db: copy.db }), sqlTable({ db: copy.db, table: 't' })])
    await expect(follow(source, to).caughtUp()).rejects.toThrow(/COLUMN_MISSING.*generates column twice/);
  expect(await rowsOf(copy)).toEqual([]);
  await copy.sql(`alter table t drop twice, add ${twice}`);
  await follow(source, sqlTables({ db: copy.db })).caughtUp();
  expect(await rowsOf(copy)).toEqual([[1, 2]]);
});

it('tables that refer to each other are refused with the grant that lets them load', async () => {
  const [source, copy] = await two();
  for (const { sql } of [source, copy])
    await sql(`create table a (id int primary key, b int); create table b (id int primary key, a int references a);
      alter table a add foreign key (b) references b`);
  await source.sql(`insert into a values (1); insert into b values (1, 1); update a set b = 1;
    create publication p for table a, b`);
  await copy.sql('create role writer login; grant all on all tables in schema public to writer');
  const to = sqlTables({ db: postgresAt(copy.url.replace('postgres@', 'writer@')).db });
  await expect(follow(source, to).caughtUp()).rejects.toThrow(
    /FOREIGN_KEY_CONFLICT.*grant set on parameter/s,
  );
  await copy.sql('grant set on parameter session_replication_role to writer');
  await follow(source, to).caughtUp();
  expect([await rowsOf(copy, 'a'), await rowsOf(copy, 'b')]).toEqual([[[1, 1]], [[1, 1]]]);
});

it('a row that refers to a later one reaches MySQL over the log, and the command says what to do', async () => {
  const [source, copy] = await Promise.all([postgresOn(server), mysql()]);
  for (const { sql } of [source, copy])
    await sql('create table t (id int primary key, parent int, foreign key (parent) references t (id))');
  await source.sql('insert into t values (1, 2), (2, null); create publication p for table t');
  const lines: string[] = [];
  const add = (line: string) => void lines.push(line);
  const args = ['sync', '--from', source.url, '--to', copy.url, '--tables', 't'];
  // An empty copy is loaded, and any other is repaired.
  for (const before of ['select 1', 'insert into t values (9, null)']) {
    await copy.sql(before);
    expect(await main(args, { out: add, error: add })).toBe(1);
    expect(lines.splice(0).join('\n')).toMatch(/FOREIGN_KEY_CONFLICT.*drop the key/s);
  }
  await copy.sql('delete from t');
  await follow(source, sqlTables({ db: copy.db })).caughtUp();
  expect(await rowsOf(copy)).toEqual(await rowsOf(source));
});
