import type { SqlDatabase } from '@quorate/sql';
import { conformance } from '@quorate/sql/conformance';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import mysqlOldest from 'mysql2-oldest/promise';
import pg from 'pg';
import pgOldest from 'pg-oldest';
import postgres from 'postgres';
import { afterAll, describe, it } from 'vitest';

// The oldest and the newest release of each client that package.json allows.
const [postgresServer, mysqlServer] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
const closing: (() => Promise<unknown>)[] = [];
afterAll(async () => {
  await Promise.all(closing.map((close) => close()));
  await Promise.all([postgresServer.drop(), mysqlServer.drop()]);
});

/** Checks a database over two pools, which are closed after the tests. */
function check<Client>(
  name: string,
  connect: () => Client,
  adapt: (client: Client) => SqlDatabase,
  close: (client: Client) => Promise<unknown>,
): void {
  const clients = [connect(), connect()];
  closing.push(() => Promise.all(clients.map(close)));
  const [one, other] = clients.map((client) => adapt(client));
  if (one === undefined || other === undefined) throw new Error('no clients');
  let opened = 0;
  conformance({ name, runner: { describe, it }, open: () => (opened++ % 2 === 0 ? one : other) });
}

for (const [name, { Pool }] of [
  ['pg 8.11', pgOldest],
  ['pg', pg],
] as const) {
  const connect = (): pg.Pool => new Pool({ connectionString: postgresServer.url, max: 2 });
  check(name, connect, pgDatabase, (pool) => pool.end());
}

check(
  'postgres',
  () => postgres(postgresServer.url, { max: 2, onnotice: () => undefined }),
  postgresDatabase,
  (sql) => sql.end(),
);

const mysqlOptions = { uri: mysqlServer.url, connectionLimit: 2 };
check(
  'mysql2 3.11',
  () => mysqlOldest.createPool(mysqlOptions),
  mysqlDatabase,
  (pool) => pool.end(),
);
check(
  'mysql2',
  () => createPool(mysqlOptions),
  mysqlDatabase,
  (pool) => pool.end(),
);
