import { deferred } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2';
import pg from 'pg';
import { afterAll, describe, expect, test } from 'vitest';

const [postgresServer, mysqlServer] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
afterAll(() => Promise.all([postgresServer.drop(), mysqlServer.drop()]));

const OF_POSTGRES = {
  mark: `select current_setting('app.mark') as mark`,
  count:
    'select count(*) as n from pg_stat_activity where datname = current_database() and backend_type = $$client backend$$',
};

/** Pools of one connection, on which the user has set a mark. */
const clients: Record<
  string,
  () => { db: SqlDatabase; end: () => Promise<unknown>; mark: string; count: string }
> = {
  pg() {
    const pool = new pg.Pool({ connectionString: postgresServer.url, max: 1 });
    pool.on('connect', (client) => void client.query(`set app.mark = 'mine'`));
    return { db: pgDatabase(pool), end: () => pool.end(), ...OF_POSTGRES };
  },
  mysql2() {
    const pool = createPool({ uri: mysqlServer.url, connectionLimit: 1 });
    pool.on('connection', (connection) => connection.query(`set @mark = 'mine'`));
    return {
      db: mysqlDatabase(pool),
      end: () => pool.promise().end(),
      mark: 'select @mark as mark',
      count: 'select count(*) as n from information_schema.processlist where db = database()',
    };
  },
};

describe.each(Object.entries(clients))('%s', (_, open) => {
  test('urgent calls get through a pool that is used up, on at most two like connections that close again', async () => {
    const { db, end, mark, count } = open();
    const [held, done] = [deferred(), deferred()];
    const holder = db.transaction(() => {
      held.resolve();
      return done.promise;
    });
    await held.promise;
    const urgent = { urgent: true };
    const connections = async (options = {}) => Number((await db.query(count, [], options)).rows[0]?.['n']);
    expect((await db.query(mark, [], urgent)).rows).toEqual([{ mark: 'mine' }]);
    expect((await db.transaction((tx) => tx.query(mark), urgent)).rows).toEqual([{ mark: 'mine' }]);
    const counts = await Promise.all(Array.from({ length: 10 }, () => connections(urgent)));
    expect(Math.max(...counts)).toBeLessThanOrEqual(3);
    await expect(db.query(mark, [], { timeoutMs: 150 })).rejects.toThrow('the pool is used up');
    done.resolve();
    await holder;
    await expect.poll(connections).toBe(1);
    await end();
    await expect(db.query(mark, [], urgent)).rejects.toThrow();
  });
});
