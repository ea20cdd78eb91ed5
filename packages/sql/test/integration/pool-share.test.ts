import { deferred } from '@quorate/runtime';
import { inSchema, type SqlDatabase } from '@quorate/sql';
import { boundedDatabase, workLimits, workTransaction } from '@quorate/sql/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2';
import pg from 'pg';
import postgres from 'postgres';
import { expect, it, onTestFinished } from 'vitest';

/** Each opens a pool of three, and returns a way to make databases on it and a way to end it. */
const POOLS: Record<string, (url: string) => [() => SqlDatabase, () => Promise<void>]> = {
  pg(url) {
    const pool = new pg.Pool({ connectionString: url, max: 3 });
    return [() => pgDatabase(pool), () => pool.end()];
  },
  postgres(url) {
    const sql = postgres(url, { max: 3 });
    return [() => postgresDatabase(sql), () => sql.end()];
  },
  mysql2(uri) {
    const pool = createPool({ uri, connectionLimit: 3 });
    return [() => mysqlDatabase(pool), () => pool.promise().end()];
  },
};

it.each(Object.entries(POOLS))(
  'work can read through a pool of %s beside its transaction',
  async (name, open) => {
    const fresh = await freshDatabase(name === 'mysql2' ? 'mysql' : 'postgres');
    const [database, end] = open(fresh.url);
    onTestFinished(() => end().then(() => fresh.drop()));
    const limits = workLimits();
    const mayRead = deferred();
    let [inside, most] = [0, 0];
    const work = async (): Promise<void> => {
      most = Math.max(most, ++inside);
      await mayRead.promise;
      await database().query('select 1');
      inside--;
    };
    const all = Array.from({ length: 12 }, () =>
      workTransaction(boundedDatabase(inSchema(database(), 'shop'), limits), limits, work),
    );
    await expect.poll(() => inside).toBe(2);
    // One that gives up must neither take a place nor free one.
    await expect(workTransaction(database(), workLimits(1), work)).rejects.toMatchObject({
      name: 'DeadlineError',
    });
    mayRead.resolve();
    await Promise.all(all);
    expect(most).toBe(2);
  },
);
