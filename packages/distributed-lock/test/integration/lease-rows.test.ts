// @tier slow
import { lockConformance } from '@quorate/distributed-lock/conformance';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as optimistic from '@quorate/distributed-lock/optimistic';
import * as postgres from '@quorate/distributed-lock/postgres';
import { type PgListener, pgListener } from '@quorate/sql/pg';
import { freshDatabase, type Instance, isolated } from '@quorate/testing';
import { afterAll, beforeAll } from 'vitest';
import {
  guardedBy,
  LEASE_MS,
  migrateLocks,
  mysqlClient,
  pgClient,
  sideBySide,
  sqlWorld,
} from './sql-worlds.js';

const onPostgres = await freshDatabase('postgres');
const onMysql = await freshDatabase('mysql');
/** Restarted while the kit runs, so no other test may share them. */
const restarted = { postgres: await isolated('postgres'), mysql: await isolated('mysql') };
const listeners = new Map<unknown, PgListener>();

beforeAll(async () => {
  for (const client of [
    pgClient(onPostgres.url),
    pgClient(restarted.postgres.url),
    mysqlClient(onMysql.url),
    mysqlClient(restarted.mysql.url),
  ]) {
    await migrateLocks(client.db);
    await client.end();
  }
});
afterAll(async () => {
  await onPostgres.drop();
  await onMysql.drop();
  await restarted.postgres.stop();
  await restarted.mysql.stop();
});

const killed = (server: Instance) => async (): Promise<void> => {
  await server.kill();
  await server.restart();
};

lockConformance({
  name: 'lease rows in PostgreSQL, with a listener',
  capabilities: postgres.notifiedLeaseRowsCapabilities,
  setup: () =>
    Promise.resolve(
      sqlWorld({
        connect: () => pgClient(onPostgres.url),
        backend(client) {
          const listener = pgListener(client.pool);
          listeners.set(client, listener);
          return postgres.leaseRowBackend(client.db, { listener });
        },
        leave: async (client) => listeners.get(client)?.close(),
        guarded: guardedBy(postgres.fenceGuard),
      }),
    ),
  runner: sideBySide,
  leaseMs: LEASE_MS,
  impossible: { restart: 'this server is shared; the same rows without a listener are restarted' },
});

lockConformance({
  name: 'lease rows in PostgreSQL',
  capabilities: postgres.leaseRowsCapabilities,
  setup: () =>
    Promise.resolve(
      sqlWorld({
        connect: () => pgClient(restarted.postgres.url),
        backend: ({ db }) => postgres.leaseRowBackend(db),
        guarded: guardedBy(postgres.fenceGuard),
        restart: killed(restarted.postgres),
      }),
    ),
  backups: true,
  runner: sideBySide,
  leaseMs: LEASE_MS,
});

lockConformance({
  name: 'lease rows in MySQL or MariaDB',
  capabilities: mysql.leaseRowsCapabilities,
  setup: () =>
    Promise.resolve(
      sqlWorld({
        connect: () => mysqlClient(restarted.mysql.url),
        backend: ({ db }) => mysql.leaseRowBackend(db),
        guarded: guardedBy(mysql.fenceGuard),
        restart: killed(restarted.mysql),
      }),
    ),
  backups: true,
  runner: sideBySide,
  leaseMs: LEASE_MS,
});

// The same rows by the subpath that takes either database; of what guards the writes each database has its own.
for (const [name, connect, guard] of [
  ['PostgreSQL', () => pgClient(onPostgres.url), postgres.fenceGuard],
  ['MySQL or MariaDB', () => mysqlClient(onMysql.url), mysql.fenceGuard],
] as const) {
  lockConformance({
    name: `lease rows of /optimistic in ${name}`,
    capabilities: optimistic.leaseRowsCapabilities,
    setup: () =>
      Promise.resolve(
        sqlWorld({
          connect,
          backend: ({ db }) => optimistic.leaseRowBackend(db),
          guarded: guardedBy(guard),
        }),
      ),
    runner: sideBySide,
    leaseMs: LEASE_MS,
    impossible: { restart: 'this server is shared' },
  });
}
