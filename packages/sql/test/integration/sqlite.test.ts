import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isForeignKeyViolation, isLockTimeout, type SqlDatabase, sqlStateOf } from '@quorate/sql';
import { conformance } from '@quorate/sql/conformance';
import { type SqliteClient, sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { afterAll, describe, expect, it, test } from 'vitest';
import { migrationSuite } from './migrate-suite.js';
import { stackSuite } from './stack-suite.js';

const folder = await mkdtemp(join(tmpdir(), 'quorate-sqlite-'));
const clients: { close(): unknown }[] = [];
afterAll(async () => {
  for (const client of clients) client.close();
  await rm(folder, { recursive: true });
});

const drivers: [name: string, open: (path: string) => SqliteClient & { close(): unknown }][] = [
  ['better-sqlite3', (path) => new Database(path)],
  ['node:sqlite', (path) => new DatabaseSync(path)],
];

describe.each(drivers)('%s', (name, connect) => {
  function open(file = `${name.replace(':', '-')}.db`): SqlDatabase<'sqlite'> {
    const client = connect(join(folder, file));
    clients.push(client);
    client.exec('pragma journal_mode = wal; pragma foreign_keys = on; pragma synchronous = off');
    return sqliteDatabase(client);
  }
  const db = open();

  conformance({ name, open, runner: { describe, it } });
  migrationSuite(open);
  stackSuite(() => db);

  it.each([
    ['pragma journal_mode = wal', {}, 2],
    ['pragma synchronous = normal', {}, 2],
    ['pragma synchronous = normal', { syncCommits: false }, 1],
    ['pragma synchronous = off', {}, 0],
    ['pragma synchronous = extra', {}, 3],
  ])('after %s and with %o, commits with synchronous = %i', async (pragma, options, synchronous) => {
    for (const first of ['statement', 'transaction']) {
      const client = connect(join(folder, `synced-${String(clients.length)}.db`));
      clients.push(client);
      client.exec(pragma);
      const synced = sqliteDatabase(client, options);
      if (first === 'transaction') await synced.transaction((tx) => tx.query('create table t (n)'));
      else await synced.query('pragma journal_mode = wal').then(() => synced.query('create table t (n)'));
      expect(client.prepare('pragma synchronous')).toSatisfy(
        (statement: { get(): { synchronous: number } }) => statement.get().synchronous === synchronous,
      );
    }
  });

  test('binds whole numbers as integers, and booleans and nothing as SQLite knows them', async () => {
    const { rows } = await db.query('select typeof(?) a, typeof(?) b, ? c, ? d, typeof(?) e', [
      7,
      0.5,
      true,
      undefined,
      new Uint8Array(1),
    ]);
    expect(rows).toEqual([{ a: 'integer', b: 'real', c: 1, d: null, e: 'blob' }]);
  });

  test.each([[new Date(0)], [[]], [[1]], [{}], [new Map([[1, 2]])], [new ArrayBuffer(1)]])(
    'refuses the value %o in any place, and writes nothing',
    async (value) => {
      await db.query('create table if not exists pair (a, b)');
      const insert = 'insert into pair values (?, ?)';
      await expect(db.query(insert, [value, 5])).rejects.toThrow(/INVALID_OPTION: values\[0\]/);
      await expect(db.transaction((tx) => tx.query(insert, [5, value]))).rejects.toThrow(
        /INVALID_OPTION: values\[1\]/,
      );
      expect((await db.query('select * from pair')).rows).toEqual([]);
    },
  );

  test('binds the members of an object by their names', async () => {
    expect((await db.query('select :a as a', [{ a: 'x' }])).rows).toEqual([{ a: 'x' }]);
  });

  test('lets two databases of one connection take turns', async () => {
    const client = connect(':memory:');
    clients.push(client);
    const [one, other] = [sqliteDatabase(client), sqliteDatabase(client, { schema: 'other' })];
    await one.query('create table t (n)');
    const write = (on: typeof one, n: number, fails: boolean) =>
      on.transaction(async (tx) => {
        await tx.query('insert into t values (?)', [n]);
        await nextTurn();
        await tx.query('insert into t values (?)', [n]);
        if (fails) throw new Error('undone');
      });
    const outcomes = await Promise.allSettled([
      write(one, 1, true),
      other.query('insert into t values (2)'),
      write(other, 3, false),
    ]);
    expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
    expect((await one.query('select n from t')).rows).toEqual([{ n: 2 }, { n: 3 }, { n: 3 }]);
    await expect(one.transaction(() => other.query('select 1'))).rejects.toThrow('TRANSACTION_NESTED');
  });

  test('leaves a transaction alone that the caller has begun on the connection itself', async () => {
    const client = connect(':memory:');
    clients.push(client);
    const beside = sqliteDatabase(client);
    client.exec('create table t (n); begin; insert into t values (1)');
    await expect(beside.transaction((tx) => tx.query('select 1'))).rejects.toThrow('within a transaction');
    await beside.session((connection) => connection.query('select 1'));
    client.exec('insert into t values (2); commit');
    expect((await beside.query('select n from t')).rows).toEqual([{ n: 1 }, { n: 2 }]);
  });

  test('runs every statement of a text, and triggers as one; none with values', async () => {
    const { rows } = await db.query(
      `create table noted (n int);
       create trigger if not exists note after insert on noted begin
         update noted set n = case when n > 0 then n + 1 end; end;
       insert into noted values (1); select n from noted;`,
    );
    expect(rows).toEqual([{ n: 2 }]);
    await expect(db.query('delete from noted where n = ?; select 1', [2])).rejects.toMatchObject({
      code: 'SEVERAL_STATEMENTS',
    });
    expect((await db.query('select n from noted')).rows).toHaveLength(1);
  });

  test('a writer waits for another one while the process goes on, and at last gives up', async () => {
    const file = `busy-${String(clients.length)}.db`;
    const other = connect(join(folder, file));
    clients.push(other);
    const patient = open(file);
    await patient.query('create table t (n int)');
    other.exec('begin immediate');
    const waiting = patient.transaction((tx) => tx.query('insert into t values (1)'));
    const turns = new Promise<void>((resolve) => setImmediate(resolve));
    await turns;
    other.exec('insert into t values (0); commit');
    await waiting;
    expect((await patient.query('select n from t')).rows).toEqual([{ n: 0 }, { n: 1 }]);

    other.exec('begin immediate');
    const client = connect(join(folder, file));
    clients.push(client);
    const error: unknown = await sqliteDatabase(client, { busyTimeoutMs: 20 })
      .query('insert into t values (2)')
      .catch((reason: unknown) => reason);
    expect(isLockTimeout(error)).toBe(true);
    other.exec('rollback');
  });

  test('without a write-ahead log, a read waits for the commit of another connection', async () => {
    const file = join(folder, `journal-${String(clients.length)}.db`);
    const [own, other] = [connect(file), connect(file)];
    clients.push(own, other);
    const reader = sqliteDatabase(own);
    await reader.query('create table t (n int); create temp table steps (n int)');
    const count = 'select count(*) as n from t';
    const reads = [
      () => reader.transaction((tx) => tx.query(count), { readOnly: true }),
      () => reader.session((connection) => connection.query(count)),
      () => reader.query(`insert into steps values (1); ${count}`),
    ];
    for (const [before, read] of reads.entries()) {
      other.exec('begin exclusive; insert into t values (1)');
      const reading = read();
      await nextTurn();
      other.exec('commit');
      expect((await reading).rows).toEqual([{ n: before + 1 }]);
    }
    expect((await reader.query('select n from steps')).rows).toEqual([{ n: 1 }]);
  });

  test('a COMMIT that is refused leaves nothing and no open transaction', async () => {
    await db.query(
      'create table child (id integer primary key, parent int references child deferrable initially deferred)',
    );
    const error: unknown = await db
      .transaction((tx) => tx.query('insert into child values (1, 99)'))
      .catch((reason: unknown) => reason);
    expect([isForeignKeyViolation(error), sqlStateOf(error)]).toEqual([true, '23503']);
    expect(await db.transaction(async (tx) => (await tx.query('select * from child')).rows)).toEqual([]);
  });

  test('a failed statement undoes itself only, and a rollback that SQLite made ends the transaction', async () => {
    await db.query('create table kept (n int unique)');
    await db.transaction(async (tx) => {
      await tx.query('insert into kept values (1)');
      await tx.query('insert into kept values (2), (1)').catch(() => undefined);
    });
    expect((await db.query('select n from kept')).rows).toEqual([{ n: 1 }]);
    const attempt = db.transaction(async (tx) => {
      await tx.query('insert into kept values (3)');
      await tx.query('insert or rollback into kept values (1)').catch(() => undefined);
      await tx.query('insert into kept values (4)');
    });
    await expect(attempt).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
    expect((await db.query('select n from kept')).rows).toEqual([{ n: 1 }]);
  });
});

test('anything else is refused', () => {
  expect(() => sqliteDatabase({} as never)).toThrow('client must be a DatabaseSync of node:sqlite');
  const client = new Database(':memory:');
  clients.push(client);
  expect(() => sqliteDatabase(client, { busyTimeout: 5 } as never)).toThrow('did you mean busyTimeoutMs');
});
