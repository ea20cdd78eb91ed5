// @tier slow
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { mysqlTablesSource, remoteTarget, serveTarget, sqlTables, synchronize } from '@quorate/table-sync';
import { isolated } from '@quorate/testing';
import { createConnection as connectWithCallbacks } from 'mysql2';
import { createConnection, createPool } from 'mysql2/promise';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import {
  expectEqual,
  followMysql,
  isMariadb,
  logServer,
  sessionAt,
  sourceOn,
} from './mysql-source-support.js';
import { mysql, postgresOn } from './sync-support.js';

const [server, postgres] = await Promise.all([
  logServer({ 'max-allowed-packet': '4M' }),
  isolated('postgres'),
]);
afterAll(() => Promise.all([server.stop(), postgres.stop()]));

const ITEM = 'create table item (id int primary key, n int)';
const ITEMS = 'select id, n from item';

async function pair(tables: string, rows: string, copyTables = tables) {
  const [source, copy] = [await sourceOn(server, `${tables}; ${rows}`), await postgresOn(postgres)];
  await copy.sql(copyTables);
  return { source, copy };
}

describe('cascades', () => {
  const SHOP = `create table customer (id int primary key);
    create table invoice (customer int, n int, primary key (customer, n),
      foreign key (customer) references customer (id) on delete cascade on update cascade);
    create table line (id int primary key, customer int, invoice int,
      foreign key (customer, invoice) references invoice (customer, n) on delete set null on update cascade)`;
  const ROWS = `insert into customer values (1), (2), (3); insert into invoice values (1, 1), (2, 1), (3, 1);
    insert into line values (1, 1, 1), (2, 2, 1), (3, 3, 1)`;
  const ALL = `select 0, customer, n from invoice union all select id, customer, invoice from line`;

  it('arrive from an ancestor that is not followed, without a reload', async () => {
    const { source, copy } = await pair(
      SHOP,
      ROWS,
      SHOP.replace(/,\s+foreign key \(customer\) [^)]*\)[^)]*/, ''),
    );
    const run = followMysql(source, copy, ['line', 'invoice']);
    await expectEqual(source, copy, ALL);
    await source.sql(
      'begin; update customer set id = 4 where id = 1; update customer set id = 5 where id = 4; commit',
    );
    await expectEqual(source, copy, ALL);
    await source.sql(
      'begin; update invoice set customer = 3, n = 2 where customer = 2; delete from customer where id = 3; commit',
    );
    await expectEqual(source, copy, ALL);
    expect(run.codes()).toEqual([]);
  });

  it('reload only the children if they happened while the copy was stopped', async () => {
    const { source, copy } = await pair(SHOP, ROWS);
    const first = followMysql(source, copy, ['customer', 'invoice', 'line']);
    await expectEqual(source, copy, ALL);
    await expect.poll(() => first.health().tables?.[0]?.state).toBe('streaming');
    await first.close();
    await source.sql('delete from customer where id = 1');
    const second = followMysql(source, copy, ['customer', 'invoice', 'line']);
    await expectEqual(source, copy, ALL);
    expect(second.messages()).toMatch(
      /^.*a reload of (?:invoice, line|line, invoice) begins.*COPY_OUTDATED.*$/,
    );
  });
});

it('loads tables that refer to each other', async () => {
  const { source, copy } = await pair(
    `create table store (id int primary key, boss int); create table staff (id int primary key, store int, foreign key (store) references store (id));
     alter table store add foreign key (boss) references staff (id)`,
    'insert into store values (1, null); insert into staff values (7, 1); update store set boss = 7',
  );
  const run = followMysql(source, copy, ['store', 'staff']);
  await expectEqual(source, copy, 'select * from store union all select * from staff');
  expect(run.codes()).toEqual([]);
});

it('loads only a table that is added, and lets a second run take over', async () => {
  const { source, copy } = await pair(
    `${ITEM}; create table other (id int primary key, n int)`,
    'insert into item values (1, 1); insert into other values (2, 2)',
  );
  const first = followMysql(source, copy, ['item']);
  await expect.poll(() => first.health().tables).toEqual([{ table: 'item', state: 'streaming' }]);
  const second = followMysql(source, copy, ['item', 'other']);
  await expect.poll(() => second.health().tables?.[0]?.waitingFor).toMatch(/same name/);
  expect(second.health().lagMs).toBeUndefined();
  await first.close();
  await expectEqual(source, copy, `${ITEMS} union all select * from other`);
  expect(second.messages()).toMatch(/^.*a reload of other begins.*$/);
});

it('keeps its lag and its reason while the copy refuses a load, and reports the load once', async () => {
  const { source, copy } = await pair(
    'create table item (id int primary key, n decimal(9, 1))',
    'insert into item values (1, 1)',
  );
  const run = followMysql(source, copy, ['item']);
  await expect.poll(() => run.health().tables).toEqual([{ table: 'item', state: 'streaming' }]);
  await source.sql('lock tables item write; alter table item modify n decimal(9, 2)');
  await source.sql('update item set n = 1.25; unlock tables');
  await expect.poll(() => run.health().lagMs, { timeout: 30_000 }).toBeGreaterThan(1_000);
  const refusals = () => run.codes().filter((code) => code === 'VALUE_DOES_NOT_FIT').length;
  await expect.poll(refusals, { timeout: 30_000 }).toBeGreaterThan(0);
  for (const before = refusals(); refusals() < before + 2;) {
    await sleep(systemRuntime, 2);
    const { lagMs, tables } = run.health();
    expect(lagMs).toBeGreaterThan(1_000);
    expect(tables?.[0]?.waitingFor ?? 'a cure').toMatch(/^a cure/);
  }
  expect(run.messages()).toMatch(/column n of "item" would round/);
  expect(run.codes().filter((code) => code === 'COPY_OUTDATED')).toHaveLength(1);

  await copy.sql('alter table item alter n type decimal(9, 2)');
  await expectEqual(source, copy, ITEMS);
  await expect.poll(() => run.health().lagMs).toBe(0);
});

it('gives way to a migration while the target has a batch, and goes on', async () => {
  const { source, copy } = await pair(ITEM, 'insert into item values (1, 1), (2, 2), (3, 3)');
  const [target, isHeld, released] = [sqlTables({ db: copy.db }), deferred(), deferred()];
  const receive: typeof target.receive = async (name, batch, ...rest) => {
    if (batch.changes.length > 0) isHeld.resolve();
    if (batch.changes.length > 0) await released.promise;
    return target.receive(name, batch, ...rest);
  };
  followMysql(source, copy, ['item'], { to: { ...target, receive, batchSize: 1 } });
  await isHeld.promise;
  await source.sql(
    'set lock_wait_timeout = 20; alter table item modify n bigint first; update item set n = n + 1',
  );
  released.resolve();
  await expectEqual(source, copy, ITEMS);
});

it('reloads for `create table if not exists` only if the table was gone', async () => {
  const { source, copy } = await pair(ITEM, 'insert into item values (1, 1)');
  const create = ITEM.replace('table', 'table if not exists');
  const first = followMysql(source, copy, ['item']);
  await expect.poll(() => first.health().tables?.[0]?.state).toBe('streaming');
  await source.sql(`${create}; insert into item values (2, 2)`);
  await expectEqual(source, copy, ITEMS);
  expect(first.codes()).toEqual([]);
  await first.close();

  await source.sql(`drop table item; ${create}; insert into item values (3, 3)`);
  const second = followMysql(source, copy, ['item']);
  await expectEqual(source, copy, ITEMS);
  expect(second.codes()).toContain('COPY_OUTDATED');
});

it("ignores the server's and the client's defaults", async () => {
  const { source, copy } = await pair(
    'create table item (id int primary key, n longblob)',
    `insert into item values (1, repeat('x', 3000000)), (2, ''), (3, null)`,
    'create table item (id int primary key, n bytea)',
  );
  const root = await sessionAt(server.url);
  await root('set global sql_select_limit = 1; set global transaction isolation level read committed');
  onTestFinished(async () => {
    await root(
      'set global sql_select_limit = default; set global transaction isolation level repeatable read',
    );
  });
  const connect = () =>
    connectWithCallbacks({
      uri: source.readerUrl,
      nestTables: true,
      namedPlaceholders: true,
      typeCast: () => 'changed',
    });
  followMysql(source, copy, ['item'], { connect });
  await expectEqual(source, copy, 'select id, length(n) from item');
  await source.sql(`update item set n = repeat('y', 3000001)`);
  await expectEqual(source, copy, 'select id, length(n) from item');
});

it('merges the year 0 and a key of a prefix into a copy on MySQL', async () => {
  const table = 'create table item (id text, n year, primary key (id(3)))';
  const source = await sourceOn(server, `${table}; insert into item values ('first', 0), ('second', 2000)`);
  const copy = await mysql();
  await copy.sql(table);
  followMysql(source, copy, ['item']);
  await expectEqual(source, copy, 'select id, n + 0 from item');
  await source.sql(`truncate item; insert into item values ('second', 0)`);
  await expectEqual(source, copy, 'select id, n + 0 from item');
});

it('follows commits around new files of the log', async () => {
  const { source, copy } = await pair(
    ITEM,
    'insert into item values (0, 0); flush binary logs; insert into item values (1, 1)',
  );
  // In MariaDB, a checkpoint event usually follows the last transaction.
  await sleep(systemRuntime, 1_200);
  followMysql(source, copy, ['item']);
  await expectEqual(source, copy, ITEMS);
  await source.sql('flush binary logs; update item set n = 2; flush binary logs');
  await expectEqual(source, copy, ITEMS);
});

it('reads all tables again after a purge and after a reset', async () => {
  const { source, copy } = await pair(ITEM, 'insert into item values (1, 1), (2, 2), (3, 3)');
  const purge = async () => {
    await source.sql('flush binary logs');
    // MariaDB keeps a file until its checkpoint.
    const count = async () => {
      const files = await source.sql('show binary logs');
      await source.sql(`purge binary logs to '${String(files.at(-1)?.[0])}'`);
      return files.length;
    };
    await expect.poll(count).toBe(1);
  };
  const reset =
    isMariadb(server) || server.version.startsWith('8.0') ? 'reset master' : 'reset binary logs and gtids';
  const losses = [() => Promise.resolve(), purge, () => source.sql(reset)];
  for (const [step, lose] of losses.entries()) {
    await source.sql(`delete from item where id = ${step}`);
    await lose();
    const run = followMysql(source, copy, ['item']);
    await expectEqual(source, copy, ITEMS);
    await expect.poll(() => run.health().tables?.[0]?.state).toBe('streaming');
    expect(run.codes().includes('COPY_OUTDATED')).toBe(step > 0);
    await run.close();
  }
});

describe('refuses', () => {
  it.each([
    ['a table without a key', 'create table t (id int)', 'KEY_UNSUITABLE'],
    ['a key of floats', 'create table t (id double primary key)', 'KEY_UNSUITABLE'],
    ['a key in Shift JIS', 'create table t (id varchar(9) charset sjis primary key)', 'KEY_UNSUITABLE'],
    ['MyISAM', 'create table t (id int primary key) engine MyISAM', 'TABLE_UNSUITABLE'],
    ['a view', 'create view t as select 1 as id', 'TABLE_UNSUITABLE'],
    ['a missing table', 'do 0', 'TABLE_MISSING'],
    [
      'an ancestor that it cannot read',
      `create database hidden; create table hidden.p (id int primary key);
       create table t (id int primary key, foreign key (id) references hidden.p (id) on delete cascade)`,
      'TABLE_UNREADABLE',
    ],
    isMariadb(server)
      ? [
          'a system-versioned ancestor',
          `create table p (id int primary key, since timestamp(6) as row start, till timestamp(6) as row end,
             period for system_time (since, till)) with system versioning;
           create table t (id int primary key, foreign key (id) references p (id) on delete cascade)`,
          'TABLE_UNSUITABLE',
        ]
      : [
          'JSON whose text exceeds max_allowed_packet',
          `create table t (id int primary key, j json); insert into t values (1, json_array(repeat(char(1 using ascii), 1000000)))`,
          'VALUE_DOES_NOT_FIT',
        ],
  ])('%s', async (_, table, code) => {
    const { source, copy } = await pair(table, 'do 0', 'create table t (id int primary key, j text)');
    const from = mysqlTablesSource({ connect: () => createConnection(source.readerUrl), tables: ['t'] });
    await expect(synchronize({ name: 'copy', from, to: sqlTables({ db: copy.db }) })).rejects.toMatchObject({
      code,
    });
  });

  it('a pool, a remote target, a user without rights, and another database', async () => {
    const { source, copy } = await pair(ITEM, 'insert into item values (1, 1)');
    const local = sqlTables({ db: copy.db });
    const run = (connect: () => object, to = local) =>
      expect(synchronize({ name: 'copy', from: mysqlTablesSource({ connect, tables: ['item'] }), to }))
        .rejects;
    const pool = createPool(source.readerUrl);
    onTestFinished(() => pool.end());
    await run(() => pool).toThrow(/not a pool/);
    await run(() => createConnection(source.readerUrl), remoteTarget(serveTarget(local))).toThrow(
      /sqlTables in the same process/,
    );
    await source.sql(
      `create user weak@'127.0.0.1'; grant select, replication client on *.* to weak@'127.0.0.1'`,
    );
    await run(() => createConnection(source.url.replace('root', 'weak'))).toThrow(/grant replication slave/);

    const first = followMysql(source, copy, ['item']);
    await expectEqual(source, copy, ITEMS);
    await first.close();
    const other = await sourceOn(server, ITEM);
    await run(() => createConnection(other.readerUrl)).toMatchObject({ code: 'SOURCE_CHANGED' });
    await expectEqual(source, copy, ITEMS);
  });
});
