// @tier slow
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { createLocks, type LockBackend, StaleFenceError } from '@quorate/distributed-lock';
import { lockConformance, type LockConformanceWorld } from '@quorate/distributed-lock/conformance';
import {
  dropFenceGuard,
  fenceGuard,
  leaseRowBackend,
  leaseRowsCapabilities,
  lockSchema,
  pruneLeases,
  raiseFences,
} from '@quorate/distributed-lock/sqlite';
import { systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { type SqliteClient, sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { afterAll, expect, it } from 'vitest';
import { LEASE_MS, sideBySide } from './sql-worlds.js';

type Connection = SqliteClient & { close(): unknown };

const folder = mkdtempDisposableSync(join(tmpdir(), 'quorate-locks-'));
afterAll(() => folder.remove());
let files = 0;

/** A new file, with a connection for each client. */
async function fileWorld(open: (file: string) => Connection): Promise<LockConformanceWorld> {
  const file = join(folder.path, `${String(files++)}.db`);
  const own = open(file);
  const db = sqliteDatabase(own);
  await migrate(db, lockSchema);
  const connections = new Map<LockBackend, Connection>();
  return {
    runtime: systemRuntime,
    client() {
      const connection = open(file);
      const backend = leaseRowBackend(sqliteDatabase(connection));
      connections.set(backend, connection);
      return backend;
    },
    crash(backend) {
      connections.get(backend)?.close();
      connections.delete(backend);
      return Promise.resolve();
    },
    async guarded(key, fence) {
      try {
        await db.transaction((tx) => fenceGuard(tx, key, fence));
        return true;
      } catch (error) {
        if (error instanceof StaleFenceError) return false;
        throw error;
      }
    },
    async backup() {
      await db.query('create table saved as select * from quorate_lock');
      await db.query('create table saved_floor as select * from quorate_lock_floor');
      return async () => {
        await db.query(`delete from quorate_lock; insert into quorate_lock select * from saved;
          update quorate_lock_floor set fence = (select fence from saved_floor)`);
      };
    },
    teardown() {
      for (const connection of [own, ...connections.values()]) connection.close();
      return Promise.resolve();
    },
  };
}

for (const [driver, open] of [
  ['node:sqlite', (file: string) => new DatabaseSync(file)],
  ['better-sqlite3', (file: string) => new Database(file)],
] as const)
  lockConformance({
    name: `lease rows in a file of ${driver}`,
    capabilities: leaseRowsCapabilities,
    setup: () => fileWorld(open),
    backups: true,
    runner: sideBySide,
    leaseMs: LEASE_MS,
    impossible: { restart: 'there is no server' },
  });

it.each([undefined, 'shop'])('keeps fences rising through pruning and a lift; schema %s', async (schema) => {
  const db = sqliteDatabase(new DatabaseSync(':memory:'), { schema });
  const table = `${schema === undefined ? '' : `${schema}_`}quorate_lock`;
  await migrate(db, lockSchema);
  await using locks = createLocks(leaseRowBackend(db));
  const fenceOf = (key: string) => locks.using(key, (_, lease) => lease.fence);
  const keys = ['a', 'z', 'é', 'b', 'c'];
  const before = Math.max(await fenceOf('a'), ...(await Promise.all(keys.map(fenceOf))));
  await using held = await locks.acquire('held');
  await db.query(`update ${table} set changed_at = changed_at - 61`);
  await fenceOf('young');

  expect(await pruneLeases(db, { olderThanMs: 60_000, batchSize: 2 })).toBe(keys.length);
  const { rows } = await db.query(`select cast(key as text) as key from ${table} order by 1`);
  expect(rows.map(({ key }) => key)).toEqual([held.key, 'young']);
  expect(await fenceOf('a')).toBeGreaterThan(before);

  const nowUs = systemRuntime.now() * 1_000;
  await raiseFences(db);
  const lifted = await fenceOf('a');
  expect(lifted).toBeGreaterThan(nowUs - 1_000);

  await db.transaction((tx) => fenceGuard(tx, 'a', lifted));
  await expect(db.transaction((tx) => fenceGuard(tx, 'a', before))).rejects.toThrow(StaleFenceError);
  expect(await db.transaction((tx) => dropFenceGuard(tx, 'a'))).toBe(true);
});

it('refuses to take a lock inside a transaction of the same connection, and leaves the lock free', async () => {
  const db = sqliteDatabase(new DatabaseSync(':memory:'));
  await migrate(db, lockSchema);
  await using locks = createLocks(leaseRowBackend(db), { onError: () => undefined });
  await expect(db.transaction(() => locks.acquire('a'))).rejects.toThrow(
    /take the lock before the transaction/,
  );
  await using lease = await locks.tryAcquire('a');
  expect(lease?.key).toBe('a');
});
