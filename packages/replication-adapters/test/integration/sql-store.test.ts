import { storeConformance } from '@quorate/replication-adapters/conformance';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { afterAll, describe, expect, it } from 'vitest';
import { storesIn } from './sql-history.js';

const database = await freshDatabase('postgres');
const pool = new pg.Pool({ connectionString: database.url, max: 4 });
pool.on('error', () => undefined);
const db = pgDatabase(pool);

afterAll(async () => {
  await pool.end();
  await database.drop();
});

storeConformance({
  name: 'a store in PostgreSQL',
  runner: { describe, it },
  ...storesIn(db),
});

it('creates its tables again when the database has come back empty', async () => {
  const store = await sqlStore(db);
  await store.append({ epoch: 1, notes: 'before' }, 0, []);
  const { rows } = await db.query<{ name: string }>(
    `select tablename as name from pg_tables where schemaname = 'public'`,
  );
  await db.query(`drop table ${rows.map(({ name }) => name).join()}`);
  expect(await store.load()).toEqual({ epoch: 0, notes: '', last: undefined });
  await store.append({ epoch: 1, notes: 'after', replaces: '' }, 0, []);
  expect((await store.load()).notes).toBe('after');
});
