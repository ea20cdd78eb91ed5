// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import * as mysql from '@quorate/distributed-lock/mysql';
import { fenceGuard, leaseRowBackend, lockSchema, raiseFences } from '@quorate/distributed-lock/postgres';
import { createSqlLog, sqlLogSchema } from '@quorate/durable-log/sql';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { freshDatabase, isolated } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { expect, it, onTestFinished } from 'vitest';

it('with synchronous_commit off, locks, logs and replicas wait for the disk, and the transactions of the user do not', async () => {
  const database = await freshDatabase('postgres');
  const pool = new Pool({ connectionString: database.url, options: '-c synchronous_commit=off' });
  onTestFinished(() => pool.end().then(() => database.drop()));
  const db = pgDatabase(pool);
  await migrate(db, lockSchema);
  await migrate(db, sqlLogSchema);
  const store = await sqlStore(db);
  // The triggers run at the commit, and see the setting that it will use.
  await db.query('create table seen (name text, setting text)');
  await db.query(`create function note() returns trigger language plpgsql as $$ begin
    insert into seen values (tg_table_name, current_setting('synchronous_commit')); return null; end $$`);
  const tables = [
    'quorate_lock',
    'quorate_lock_floor',
    'quorate_lock_guard',
    'quorate_log',
    'quorate_replica',
  ];
  for (const table of tables) {
    // A lost release only makes the lock last until its lease ends.
    const when = table === 'quorate_lock' ? `when (new.state <> '')` : '';
    await db.query(`create constraint trigger noted after insert or update on ${table} initially deferred
      for each row ${when} execute function note()`);
  }

  const listener = pgListener(pool);
  const locks = createLocks(leaseRowBackend(db, { listener }));
  for (let round = 0; round < 3; round++) await locks.using('alone', (_, lease) => lease.extend());
  await Promise.all(['a', 'b', 'c', 'wanted', 'wanted'].map((key) => locks.using(key, () => undefined)));
  await locks.close();
  await listener.close();
  await raiseFences(db);
  for (const vote of ['b', 'c']) {
    await using log = createSqlLog({ database: db, name: 'a' });
    await log.load();
    await log.write({ entries: [], state: Buffer.from(vote) }, { sync: true });
  }
  await store.append({ epoch: 1, notes: '' }, 0, []);
  await store.truncate({ epoch: 2, notes: '' }, 0, 0);
  await db.transaction((tx) => fenceGuard(tx, 'alone', 1));

  const { rows } = await db.query('select distinct name, setting from seen order by name');
  expect(rows).toEqual(
    tables.map((name) => ({ name, setting: name === 'quorate_lock_guard' ? 'off' : 'on' })),
  );
});

it('on MySQL, another server lifts the fences once, and a table without row locks is refused', async () => {
  await using server = await isolated('mysql');
  const pool = createPool(server.url);
  onTestFinished(() => pool.end());
  const db = mysqlDatabase(pool, { schema: 'shop' });
  await migrate(db, mysql.lockSchema);
  const fenceOfNewProcess = async (key: string): Promise<number> => {
    await using locks = createLocks(mysql.leaseRowBackend(db));
    return await locks.using(key, (_, { fence }) => fence);
  };
  expect([await fenceOfNewProcess('a'), await fenceOfNewProcess('a')]).toEqual([1, 3]);
  await db.query('set global server_id = 4294967295');
  const lifted = await Promise.all(['a', 'b', 'c', 'd'].map(fenceOfNewProcess));
  for (const fence of [...lifted, await fenceOfNewProcess('e')]) expect(Math.floor(fence / 2 ** 20)).toBe(1);
  await db.query('set global server_id = 1');
  expect(Math.floor((await fenceOfNewProcess('a')) / 2 ** 20)).toBe(2);

  const lockRow = (table: string | [string, string]) =>
    db.transaction((tx) => mysql.withRowLock(tx, table, { id: 1 }, {}, () => 'ran'));
  for (const engine of ['MyISAM', 'MEMORY']) {
    await db.query(`create table in_${engine} (id int primary key) engine = ${engine}`);
    const refusal = {
      code: 'TABLE_NOT_TRANSACTIONAL',
      message: expect.stringContaining(`engine ${engine}`) as string,
    };
    await expect(lockRow(`in_${engine}`)).rejects.toMatchObject(refusal);
    await expect(lockRow(['mysql', `in_${engine}`])).rejects.toMatchObject(refusal);
    await db.query(`alter table in_${engine} engine = InnoDB`);
    expect(await lockRow(`in_${engine}`)).toBe('ran');
  }

  // Each tenant has a database with a table of the same name.
  const stockOf = async (tenant: string, engine: string) => {
    await db.query(`create database ${tenant}`);
    await db.query(`create table ${tenant}.stock (id int primary key) engine = ${engine}`);
    await db.query(`insert into ${tenant}.stock values (1)`);
    const own = createPool(server.url.replace(/mysql$/, tenant));
    onTestFinished(() => own.end());
    return mysqlDatabase(own).transaction((tx) =>
      mysql.withRowLock(tx, 'stock', { id: 1 }, {}, (rows) => rows),
    );
  };
  expect(await stockOf('ann', 'InnoDB')).toStrictEqual([{ id: 1 }]);
  await expect(stockOf('bob', 'MyISAM')).rejects.toMatchObject({ code: 'TABLE_NOT_TRANSACTIONAL' });
});
