// @tier slow
import { DeadlineError } from '@quorate/runtime';
import { migrate, type SqlDatabase, UnknownOutcomeError } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase, isolated, service } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { conformance } from '../../src/conformance.js';
import { createSqlLog, sqlLogSchema } from '../../src/sql.js';

const postgres = await freshDatabase('postgres');
const mysql = await freshDatabase('mysql');
const pgPool = new pg.Pool({ connectionString: postgres.url, max: 4 });
const mysqlPool = createPool({ uri: mysql.url, connectionLimit: 4 });
const databases: Record<string, SqlDatabase> = {
  PostgreSQL: pgDatabase(pgPool),
  'MySQL or MariaDB': mysqlDatabase(mysqlPool),
};

beforeAll(async () => {
  for (const database of Object.values(databases)) {
    await migrate(database, sqlLogSchema);
  }
});

afterAll(async () => {
  await pgPool.end();
  await mysqlPool.end();
  await postgres.drop();
  await mysql.drop();
});

const entryAt = (index: number) => ({ index, term: 1, kind: 'command' as const, data: Buffer.from('x') });

let logs = 0;
for (const [kind, database] of Object.entries(databases)) {
  conformance({
    name: `the log in ${kind}`,
    runner: { describe, it },
    crashImpossible: 'every write is a committed transaction: there is nothing unsynced to lose',
    setup() {
      const name = `log ${String(++logs)}`;
      return Promise.resolve({
        open: () => createSqlLog({ database, name }),
        teardown: () => Promise.resolve(),
      });
    },
  });

  it(`a write is refused when ${kind} has lost entries that it had committed`, async () => {
    const name = `log ${String(++logs)}`;
    await using log = createSqlLog({ database, name });
    await log.load();
    await log.write({ entries: [entryAt(1), entryAt(2)] }, { sync: true });
    await database.query(`delete from quorate_log_entry where log_name = '${name}' and entry_index = 2`);
    await expect(log.write({ entries: [entryAt(3)] }, { sync: true })).rejects.toThrow(/had entries up to 2/);
    expect(log.health?.().status).toBe('stalled');
  });

  it(`a write to ${kind} whose COMMIT took effect without an answer is there once`, async () => {
    const name = `log ${String(++logs)}`;
    let losesAnswer = false;
    const lossy: SqlDatabase = {
      dialect: database.dialect,
      query: database.query.bind(database),
      session: database.session.bind(database),
      async transaction(work, options) {
        const result = await database.transaction(work, options);
        if (!losesAnswer) return result;
        losesAnswer = false;
        throw new UnknownOutcomeError(new DeadlineError(1, 'COMMIT'));
      },
    };
    const reports: unknown[] = [];
    await using log = createSqlLog({ database: lossy, name, onError: (error) => reports.push(error) });
    await log.load();
    for (const index of [1, 3]) {
      losesAnswer = true;
      await log.write({ entries: [entryAt(index), entryAt(index + 1)] }, { sync: true });
    }
    expect((await log.read(1, 5, 1_000)).map(({ index }) => index)).toEqual([1, 2, 3, 4]);
    expect(reports).toHaveLength(2);
  });

  it(`a writer in ${kind} that was overtaken is refused, and changes nothing`, async () => {
    const name = `log ${String(++logs)}`;
    const log = createSqlLog({ database, name });
    await log.load();
    // Simulates the loss of its session, and of the lock with it.
    const set = database.dialect === 'postgres' ? '$1' : '?';
    await database.query(`update quorate_log set epoch = epoch + 1 where log_name = ${set}`, [name]);
    const entry = { index: 1, term: 1, kind: 'command' as const, data: Buffer.from('late') };
    await expect(log.write({ entries: [entry] }, { sync: true })).rejects.toMatchObject({
      code: 'STORAGE_LOCKED',
    });
    await log.close();
    const next = createSqlLog({ database, name });
    expect(await next.load()).toMatchObject({ last: 0 });
    await next.close();
  });
}

it.each(['postgres', 'mysql'] as const)('logs of one name in two databases of %s are two', async (kind) => {
  await using other = await freshDatabase(kind);
  const pool =
    kind === 'postgres'
      ? new pg.Pool({ connectionString: other.url, max: 2 })
      : createPool({ uri: other.url, connectionLimit: 2 });
  const there = pool instanceof pg.Pool ? pgDatabase(pool) : mysqlDatabase(pool);
  await migrate(there, sqlLogSchema);
  const here = kind === 'postgres' ? pgDatabase(pgPool) : mysqlDatabase(mysqlPool);
  const both = [here, there].map((database) => createSqlLog({ database, name: 'namesake' }));
  for (const log of both) await log.load();
  const third = createSqlLog({ database: here, name: 'namesake' });
  await expect(third.load()).rejects.toMatchObject({ code: 'STORAGE_LOCKED' });
  for (const log of both) await log.close();
  await pool.end();
});

it('refuses a pooler in transaction mode, behind which several would have the log', async () => {
  await using pooler = await isolated('pgbouncer', { settings: { upstream: await service('postgres') } });
  const url = new URL(pooler.url);
  url.pathname = new URL(postgres.url).pathname;
  const pool = new pg.Pool({ connectionString: url.href, max: 4 });
  const log = createSqlLog({ database: pgDatabase(pool), name: 'pooled' });
  await expect(log.load()).rejects.toMatchObject({ cause: { code: 'SESSION_SHARED' } });
  await log.close();
  await pool.end();
});
