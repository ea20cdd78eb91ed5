// @tier slow
import { migrate, printGrants, printMigrations, type SqlDatabase } from '@quorate/sql';
import { engineNamed } from '@quorate/sql/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { cuttingRelay, freshDatabase, isolated, service } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { describe, expect, test, type TestContext, vi } from 'vitest';

const DEADLINE = { code: 'DEADLINE_EXCEEDED' };
const setOf = (text: string, name = 'app') => ({
  name,
  migrations: [{ id: 1, name: 'one', sql: { postgres: text, mysql: text } }],
});

describe.concurrent.each(['postgres', 'mysql'] as const)('migrate in %s', (dialect) => {
  const slow = (seconds: number) =>
    setOf(`select ${dialect === 'postgres' ? 'pg_sleep' : 'sleep'}(${seconds})`);

  async function setUp({ onTestFinished }: TestContext, max: number) {
    const database = await freshDatabase(dialect);
    const relay = await cuttingRelay(database.url);
    const ends: (() => Promise<void>)[] = [];
    const open = (url: string): SqlDatabase => {
      if (dialect === 'mysql') {
        const pool = createPool({ uri: url, connectionLimit: max });
        ends.push(() => pool.end());
        return mysqlDatabase(pool);
      }
      const pool = new pg.Pool({ connectionString: url, max });
      ends.push(() => pool.end());
      return pgDatabase(pool);
    };
    onTestFinished(async () => {
      await relay.close();
      await Promise.allSettled(ends.map((end) => end()));
      await database.drop();
    });
    return { relay, db: open(relay.url), direct: open(database.url) };
  }

  test('gives up on a server that is silent from the start', async (context) => {
    const { relay, db } = await setUp(context, 2);
    relay.freeze();
    await context.expect(migrate(db, { ...slow(0), timeoutMs: 200 })).rejects.toMatchObject(DEADLINE);
  });

  test('gives up on a connection that falls silent during a statement', async (context) => {
    // A connection that is being made at the cut keeps its place in the pool, and the watch needs another.
    const { relay, db, direct } = await setUp(context, 3);
    const migrating = migrate(db, { ...slow(5), timeoutMs: 5_000 }).catch((error: unknown) => error);
    const running =
      dialect === 'postgres'
        ? `select 1 from pg_stat_activity where datname = current_database() and query like 'select pg_sleep%'`
        : `select 1 from information_schema.processlist where db = database() and info like 'select sleep%'`;
    await vi.waitUntil(async () => (await direct.query(running)).rows.length > 0, { timeout: 20_000 });
    relay.cut();
    context.expect(await migrating).toMatchObject(DEADLINE);
  });

  test.for([1, 2])('does not cut off a long statement, with a pool of %i', async (max, context) => {
    const { direct } = await setUp(context, max);
    context.expect(await migrate(direct, { ...slow(7), timeoutMs: 5_000 })).toEqual({ applied: [1] });
  });
});

test('an engine is refused by its name, for the tables of the toolkit alone', async ({ skip }) => {
  const shared = createPool(await service('mysql'));
  const [versions] = await shared.query('select version()').finally(() => shared.end());
  skip(!JSON.stringify(versions).includes('MariaDB'), 'only MariaDB can be started under another version');
  await using server = await isolated('mysql', { settings: { version: '8.0.11-TiDB-v8.5.6' } });
  const pool = createPool(server.url);
  const db = mysqlDatabase(pool);
  const ours = setOf('create table outbox_test (id int)', 'quorate_test');
  const refusal = { code: 'ENGINE_UNSUPPORTED', message: expect.stringContaining('TiDB') };
  await expect(migrate(db, ours)).rejects.toMatchObject(refusal);
  expect(await migrate(db, setOf('do 0'))).toEqual({ applied: [1] });
  expect(await migrate(db, { ...ours, anyEngine: true })).toEqual({ applied: [1] });
  await expect(migrate(db, ours)).rejects.toMatchObject(refusal);

  await db.query('create user service@localhost');
  for (const grant of printGrants('mysql', [ours], { role: 'service@localhost' }).trim().split('\n'))
    await db.query(grant);
  expect(JSON.stringify((await db.query('show grants for service@localhost')).rows)).toMatch(
    /SELECT, INSERT, UPDATE, DELETE ON `mysql`.`outbox_test`/,
  );
  await pool.end();
});

test.each([
  ['postgres', 'CockroachDB CCL v24.1.0 (x86_64-pc-linux-gnu)', 'CockroachDB', true],
  ['postgres', 'PostgreSQL 11.2-YB-2024.2.11.0-b0 on aarch64-unknown-linux-gnu', 'YugabyteDB', true],
  ['postgres', 'PostgreSQL 15.8 (Debian 15.8-0+deb12u1)', 'PostgreSQL', false],
  ['mysql', '8.0.30-Vitess', 'Vitess', true],
  ['mysql', '10.11.18-MariaDB-0+deb12u1', 'MariaDB', false],
  ['mysql', '9.7.4', 'MySQL', false],
] as const)('%s of version %s is %s', (dialect, version, name, isRefused) => {
  const engine = engineNamed(dialect, version);
  expect([engine.name, engine.flaw !== undefined]).toEqual([name, isRefused]);
});

test('printed migrations can have one statement between two breakpoints, and be empty', () => {
  const set = setOf('create table a (id int); create table b (id int)');
  const pieces = printMigrations('mysql', set, { breakpoints: true }).split('--> statement-breakpoint');
  expect(pieces.map((piece) => piece.split(';').length - 1)).toEqual([1, 1, 1, 1]);
  expect(printMigrations('mysql', set, { from: 2 })).toBe('');
});
