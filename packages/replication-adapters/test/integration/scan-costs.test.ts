// @tier slow
// The servers count what they read for a page and for an expiry, at two sizes.
import { type ReplicaStore, replicate } from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import {
  countedMysql,
  countedPostgres,
  countedRedis,
  countedSqlite,
  freshDatabase,
  service,
} from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import Sqlite from 'better-sqlite3';
import { expect, it } from 'vitest';

const keyOf = (number: number) => `k/${String(number).padStart(5, '0')}`;

async function expectSameCosts(store: ReplicaStore, readsOf: (work: () => unknown) => Promise<number>) {
  // The node's time stands still, so no background work is counted.
  const runtime = createVirtualRuntime();
  let aheadMs = 0;
  const now = runtime.now.bind(runtime);
  Object.assign(runtime, { now: () => now() + aheadMs });
  const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
  await using node = await replicate<number>({ mode: 'causal', members: ['a'], transport, store });
  const costsAt = async (from: number, size: number) => {
    await Promise.all(
      Array.from({ length: size - from }, (_, at) => node.write(keyOf(from + at), 1, { ttlMs: 3_600_000 })),
    );
    await node.write('short', 1, { ttlMs: 100 });
    const { next } = await node.scan({ prefix: 'k/', limit: 20 });
    const page = await readsOf(async () => {
      const { items } = await node.scan({ prefix: 'k/', limit: 20, page: next });
      expect(items.map(({ key }) => key)).toEqual(Array.from({ length: 20 }, (_, at) => keyOf(20 + at)));
    });
    aheadMs += 100;
    const expiry = await readsOf(async () => {
      expect((await node.read('short')).value).toBeUndefined();
    });
    return { page, expiry };
  };
  const [small, large] = [await costsAt(0, 300), await costsAt(300, 3_000)];
  expect(Math.min(small.page, small.expiry)).toBeGreaterThan(0);
  // A planner may read a small table whole, so the ratio alone could hide that.
  expect(Math.max(large.page, large.expiry)).toBeLessThan(300);
  // An index may have grown by a level.
  expect(large.page).toBeLessThanOrEqual(1.5 * small.page);
  expect(large.expiry).toBeLessThanOrEqual(1.5 * small.expiry);
}

it('reads as much at ten times the keys in PostgreSQL', async () => {
  await using database = await freshDatabase('postgres');
  await using counted = countedPostgres(database.url);
  await expectSameCosts(await sqlStore(pgDatabase(counted.client)), counted.readsOf);
});

it('reads as much at ten times the keys in MariaDB or MySQL', async () => {
  await using database = await freshDatabase('mysql');
  await using counted = countedMysql(database.url);
  await expectSameCosts(await sqlStore(mysqlDatabase(counted.client)), counted.readsOf);
});

it.runIf(process.platform === 'linux')('reads as much at ten times the keys in SQLite', async () => {
  await using counted = countedSqlite((file) => new Sqlite(file));
  await expectSameCosts(await sqlStore(sqliteDatabase(counted.client)), counted.readsOf);
});

it('reads as much at ten times the keys in Redis', async () => {
  await using counted = countedRedis(await service('redis'));
  const prefix = `scan-costs-${String(process.pid)}:`;
  try {
    await expectSameCosts(redisStore(counted.client, { prefix }), counted.readsOf);
  } finally {
    await counted.client.del(
      ['head', 'order', 'bodies', 'keys', 'before', 'newest'].map((part) => `${prefix}{default}:${part}`),
    );
  }
});
