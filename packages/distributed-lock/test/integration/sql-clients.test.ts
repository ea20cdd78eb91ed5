import { createLocks } from '@quorate/distributed-lock';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as postgres from '@quorate/distributed-lock/postgres';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { createRequire } from 'node:module';
import { createPool } from 'mysql2/promise';
import { createPool as createOldestPool } from 'mysql2-oldest/promise';
import { Pool } from 'pg';
import { expect, it } from 'vitest';
import { migrateLocks, mysqlClient } from './sql-worlds.js';

// It comes without types.
const oldestPg = createRequire(import.meta.url)('pg-oldest') as { readonly Pool: typeof Pool };

interface Connected {
  readonly db: SqlDatabase;
  readonly end: () => Promise<unknown>;
}

const pg = (pool: Pool): Connected => ({ db: pgDatabase(pool), end: () => pool.end() });
const my = (pool: ReturnType<typeof createPool>): Connected => ({
  db: mysqlDatabase(pool),
  end: () => pool.end(),
});

it.each([
  ['pg 8.11', 'postgres', (url: string) => pg(new oldestPg.Pool({ connectionString: url }))],
  ['pg 8.23', 'postgres', (url: string) => pg(new Pool({ connectionString: url }))],
  [
    'mysql2 3.11',
    'mysql',
    (url: string) => my(createOldestPool({ uri: url }) as unknown as ReturnType<typeof createPool>),
  ],
  ['mysql2 3.27', 'mysql', (url: string) => my(createPool({ uri: url }))],
] as const)('locks work over %s', async (_, kind, connect) => {
  const database = await freshDatabase(kind);
  const { db, end } = connect(database.url);
  await migrate(db, postgres.lockSchema);
  const backends =
    kind === 'postgres'
      ? [postgres.leaseRowBackend(db), postgres.sessionLockBackend(db)]
      : [mysql.leaseRowBackend(db), mysql.namedLockBackend(db)];
  for (const backend of backends) {
    const locks = createLocks(backend);
    const lease = await locks.acquire('key');
    expect(await locks.tryAcquire('key')).toBeUndefined();
    const next = locks.acquire('key');
    expect(await lease.release()).toBe('released');
    expect(await (await next).release()).toBe('released');
    await locks.close();
  }
  await end();
  await database.drop();
});

it('lease rows are released where the default of MySQL is autocommit = 0', async () => {
  const database = await freshDatabase('mysql');
  const [silent, usual] = [mysqlClient(database.url, 2, 'set autocommit = 0'), mysqlClient(database.url)];
  await migrateLocks(usual.db);
  const [one, two] = [silent, usual].map(({ db }) => createLocks(mysql.leaseRowBackend(db)));
  const lease = await one?.acquire('key');
  expect(await two?.tryAcquire('key')).toBeUndefined();
  expect(await lease?.release()).toBe('released');
  expect(await (await two?.acquire('key'))?.release()).toBe('released');
  await Promise.all([one?.close(), two?.close()]);
  await Promise.all([silent.end(), usual.end()]);
  await database.drop();
});
