import { type Runtime, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { afterAll, expect, test } from 'vitest';
import { migrationSuite } from './migrate-suite.js';

const database = await freshDatabase('postgres');
const pools: pg.Pool[] = [];
function open(): ReturnType<typeof pgDatabase> {
  const pool = new pg.Pool({ connectionString: database.url, max: 2 });
  pools.push(pool);
  return pgDatabase(pool);
}
afterAll(async () => {
  await Promise.all(pools.map((pool) => pool.end()));
  await database.drop();
});

migrationSuite(open);

test('a schema of its own is made, and nothing is left in the search path', async () => {
  const db = open();
  const migrations = [{ id: 1, name: 'table', sql: { postgres: 'create table only_here (n int)' } }];
  expect(await migrate(db, { name: 'own', migrations, schema: 'My "own"' })).toEqual({ applied: [1] });
  expect(await migrate(db, { name: 'own', migrations, schema: 'My "own"' })).toEqual({ applied: [] });
  expect((await db.query('select * from "My ""own""".only_here')).rows).toEqual([]);
  await expect(db.query('select * from only_here')).rejects.toMatchObject({ code: '42P01' });
});

test('a migration that fails in PostgreSQL leaves nothing of itself', async () => {
  const db = open();
  const migrations = [{ id: 1, name: 'half', sql: { postgres: 'create table half (n int); select 1/0' } }];
  await expect(migrate(db, { name: 'half', migrations })).rejects.toMatchObject({ code: '22012' });
  await expect(db.query('select * from half')).rejects.toMatchObject({ code: '42P01' });
});

test('an abort ends the wait for another process that migrates', async () => {
  const db = open();
  const controller = new AbortController();
  const migrations = [{ id: 1, name: 'wait', sql: { postgres: 'create table wait (n int)' } }];
  await open().transaction(async (tx) => {
    await tx.query(`select pg_advisory_xact_lock(hashtextextended('quorate_migration', 0))`);
    // It pauses between two looks at the lock; the abort comes during the first pause.
    const runtime: Runtime = {
      ...systemRuntime,
      setTimer(delayMs, run, options) {
        queueMicrotask(() => {
          controller.abort(new Error('enough'));
        });
        return systemRuntime.setTimer(delayMs, run, options);
      },
    };
    const waiting = migrate(db, { name: 'wait', migrations, signal: controller.signal, runtime });
    await expect(waiting).rejects.toThrow('enough');
  });
});

test('a pool that parses nothing migrates, and goes on with an unfinished migration', async () => {
  const pool = new pg.Pool({ connectionString: database.url, types: { getTypeParser: () => String } });
  pools.push(pool);
  const db = pgDatabase(pool);
  const migrations = [
    { id: 1, name: 'table', sql: { postgres: 'create table raw (n int)' } },
    { id: 2, name: 'index', transaction: false, sql: { postgres: 'create index concurrently on later (n)' } },
  ];
  const set = { name: 'raw', migrations, schema: 'raw' };
  await expect(migrate(db, set)).rejects.toMatchObject({ code: '42P01' });
  await db.query('create table raw.later (n int)');
  expect(await migrate(db, set)).toEqual({ applied: [2] });
  expect(await migrate(db, set)).toEqual({ applied: [] });
});

test('a migration without a transaction runs beside the notes of the first release', async () => {
  const db = open();
  const first = { id: 1, name: 'table', sql: { postgres: 'create table old (n int)' } };
  await migrate(db, { name: 'old', migrations: [first], schema: 'old' });
  await db.query('alter table old.quorate_migration alter column applied_at set not null');
  const index = {
    id: 2,
    name: 'index',
    transaction: false,
    sql: { postgres: 'create index concurrently on old (n)' },
  };
  expect(await migrate(db, { name: 'old', migrations: [first, index], schema: 'old' })).toEqual({
    applied: [2],
  });
});

test.for([undefined, 'late'])(
  'sees what another process made between its begin and its lock, in the schema %s',
  async (schema) => {
    await using empty = await freshDatabase('postgres');
    const [pool, other] = [1, 1].map((max) => new pg.Pool({ connectionString: empty.url, max }));
    const migrations = [{ id: 1, name: 'table', sql: { postgres: 'create table once (n int)' } }];
    const set = { name: 'late', migrations, ...(schema && { schema }) };
    const db = pgDatabase(pool);
    // The connection has answered all these questions before, so nothing makes it read the catalog anew.
    await db.transaction(async (tx) => {
      await tx.query(`select 1 as yes where pg_try_advisory_xact_lock(hashtextextended('other', 0))`);
      await tx.query('select 1 as yes where to_regclass($1) is null', ['quorate_migration']);
      await tx.query('select 1 as yes where to_regnamespace($1) is null', ['late']);
    });
    const client = await pool.connect();
    const query = client.query.bind(client);
    let first;
    client.query = async (...args) => {
      if (/pg_try_advisory_xact_lock/.test(args[0].text ?? args[0]))
        first ??= await migrate(pgDatabase(other), set);
      return query(...args);
    };
    client.release();
    const second = await migrate(db, set).catch((error: unknown) => error);
    await Promise.all([pool.end(), other.end()]);
    expect([first, second]).toEqual([{ applied: [1] }, { applied: [] }]);
  },
);
