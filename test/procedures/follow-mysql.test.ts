// @tier night
import { pgDatabase } from '@quorate/sql/pg';
import { withLogin } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import { expect, it, onTestFinished } from 'vitest';
import { follow } from './harness/copies.js';
import { procedure } from './harness/page.js';
import { database, poolOf, server, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const running = procedure('docs/table-sync/follow-mysql.md#run-a-copy-of-mysql');
const migrating = procedure('docs/table-sync/follow-mysql.md#migrate-a-followed-table');
/** A section with a program, and no steps of its own. */
const IN_CODE = 'docs/table-sync/follow-mysql.md#in-code';

/** A source under requests whose foreign key cascades, and a copy after the first two steps. */
async function prepared() {
  const { url } = await server('mysql', { settings: { 'log-bin': 'log', 'binlog-format': 'ROW' } });
  const pool = createPool({ uri: url, multipleStatements: true, rowsAsArray: true });
  onTestFinished(() => pool.end());
  const source = async (text: string) => (await pool.query(text))[0] as unknown[][];
  await source(`create database shop; create user copier identified by 'secret'; create table shop.customer (id int primary key);
    create table shop.invoice (id int primary key, customer int, old int not null default 0,
      foreign key (customer) references shop.customer (id) on delete cascade on update cascade)`);
  const requests = traffic(
    (n) =>
      source(`insert into shop.customer values (${n}); insert into shop.invoice (id, customer) values (${n}, ${n});
        update shop.customer set id = -id where id = ${n - 2}; delete from shop.customer where id = ${5 - n} and id % 3 = 0`),
    { everyMs: 60 },
  );
  await requests.more();

  const from = withLogin(new URL('/shop', url).href, 'copier', 'secret');
  const copy = await database();
  const replace = { '--from mysql://…': `--from ${from}`, '--to postgres://…': `--to ${copy}` };
  const prepare = () => running.attempt('--prepare', { replace: { ...replace, ' > tables.sql': '' } });
  await source(running.sql('grant select'));
  expect(await prepare()).toMatchObject({
    code: 1,
    text: expect.stringContaining('grant replication slave'),
  });
  await source(running.sql('grant replication'));
  await sql(copy, (await prepare()).text);
  expect(await prepare()).toMatchObject({
    code: 0,
    text: expect.stringMatching(/^-- The copy has all tables/),
  });

  async function expectEqual(columns = 'id, customer'): Promise<void> {
    await requests.more();
    await requests.pause();
    const expected = await source(`select ${columns} from shop.invoice order by id`);
    expect(expected.length).toBeGreaterThan(10);
    const rows = async () =>
      (await sql(copy, `select ${columns} from invoice order by id`)).map(Object.values);
    await expect.poll(rows, { interval: 100, timeout: 60_000 }).toEqual(expected);
    await requests.resume();
    expect(requests.failed).toEqual([]);
  }
  const start = () => follow(running.command('until stopped', replace));
  return { source, from, copy, replace, requests, start, expectEqual };
}

it('a copy of MySQL is prepared, stopped, continued in code and ended while its source changes', async () => {
  const { from, copy, replace, requests, start, expectEqual } = await prepared();
  const command = start();
  await command.following();
  await expectEqual();

  // Mishap: the copy is ended while it runs. Then it is stopped, and a program continues it.
  expect((await running.attempt('--end', { replace })).text).toMatch(/COPY_IN_USE.*stop the copy first/);
  await command.stop();
  await requests.more();
  const pool = poolOf(copy);
  onTestFinished(() => pool.end());
  const reports: Error[] = [];
  const scope = {
    copy: pgDatabase(pool),
    sourceUrl: from,
    console: { error: (error: Error) => reports.push(error) },
  };
  const sync = (await procedure(IN_CODE).program('mysqlTablesSource', { scope, result: 'sync' })) as {
    close(): Promise<void>;
  };
  await expectEqual();
  await sync.close();
  expect(reports.join()).toMatch(/COPY_OUTDATED.*while the copy was stopped/);

  await expect.poll(async () => (await running.attempt('--end', { replace })).code).toBe(0);
  expect(await start().refusal()).toContain('TARGET_NOT_EMPTY');
});

it('a followed table is migrated with the copy first, and with the source first', async () => {
  const { source, copy, replace, start, expectEqual } = await prepared();
  const command = start();
  await command.following();
  await expectEqual();

  await sql(copy, 'alter table invoice add cents int, alter old drop not null');
  await source('alter table shop.invoice add cents int not null default 5, drop old');
  expect(await migrating.run('--prepare', { replace })).toMatch(/^-- The copy has all tables/);
  await expectEqual('id, customer, cents');
  await sql(copy, 'alter table invoice drop old');
  await expectEqual('id, customer, cents');
  expect(command.output()).toContain('COPY_OUTDATED');
  expect(command.output()).not.toContain('COLUMN_MISSING');

  // Mishap: step 1 is forgotten.
  await source(`alter table shop.invoice add note varchar(9) default 'none'`);
  await until('the copy names the column', () => command.output().includes('COLUMN_MISSING'));
  await sql(copy, await migrating.run('--prepare', { replace }));
  await expectEqual('id, customer, cents, note');
  await command.following();
});
