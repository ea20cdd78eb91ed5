// @tier slow
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ReplicaStore, replicate } from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase, service } from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import Sqlite from 'better-sqlite3';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { contentOf, deletedKeysStayDeleted, openLog } from '../deleted-keys.js';

const [postgres, mysql] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
const pgPool = new pg.Pool({ connectionString: postgres.url, max: 4 }).on('error', () => undefined);
const mysqlPool = createPool({ uri: mysql.url, connectionLimit: 4 });
const redis = new Redis(await service('redis'));
const prefix = `${postgres.name}:`;
const file = new Sqlite(':memory:');
const sqlite = sqliteDatabase(file);
const folder = mkdtempSync(join(tmpdir(), 'quorate-compare-'));

afterAll(async () => {
  const keys = await redis.keys(`${prefix}*`);
  if (keys.length > 0) await redis.del(keys);
  await Promise.all([pgPool.end(), mysqlPool.end(), redis.quit()]);
  await Promise.all([postgres.drop(), mysql.drop()]);
  file.close();
  rmSync(folder, { recursive: true });
});

const page = readFileSync(
  new URL('../../../../docs/replication-adapters/compare-copies.md', import.meta.url),
  'utf8',
);
const snippet = join(folder, 'returned-keys.ts');
writeFileSync(snippet, /```ts.*?\n(.*?)```/s.exec(page)?.[1] ?? '');
const { returnedKeys } = (await import(snippet)) as {
  returnedKeys: (stores: readonly ReplicaStore[]) => Promise<string[][]>;
};

let count = 0;

describe.each<[string, (name: string) => Promise<ReplicaStore>]>([
  ['SQLite', (name) => sqlStore(sqlite, { name })],
  ['PostgreSQL', (name) => sqlStore(pgDatabase(pgPool), { name })],
  ['MariaDB or MySQL', (name) => sqlStore(mysqlDatabase(mysqlPool), { name })],
  ['Redis', (name) => Promise.resolve(redisStore(redis, { name, prefix }))],
])('in %s', (_, open) => {
  const newStore = () => open(`node-${++count}`);
  deletedKeysStayDeleted(newStore);

  it('the steps of the manual find a copy with a returned key, and refill it', async () => {
    const network = createMemoryNetwork();
    const start = async (id: string) => {
      const [transport, store] = [createTransport(network.link(id)), await newStore()];
      const options = { members: ['a', 'b', 'c'], timeoutMs: 60_000, onError: () => undefined };
      const node = await replicate({ mode: 'primary', transport, store, ...options });
      const stop = () => node.close().then(() => transport.close());
      onTestFinished(stop);
      return { node, store, stop };
    };
    const [a, b, c] = [await start('a'), await start('b'), await start('c')];
    await a.node.write('login', 1);
    await a.node.delete('login');
    await a.node.write('visits', 1);
    for (const { store } of [a, b, c]) await expect.poll(() => store.get('visits')).toBeDefined();
    await expect.poll(() => [a, b, c].every(({ node }) => node.status().complete)).toBe(true);
    expect(await returnedKeys([a.store, b.store, c.store])).toEqual([[], [], []]);

    // Version 1.3.0 made this call on a replica that had copied across compacted entries.
    const seq = (await b.store.get('login'))?.seq ?? 0;
    await b.store.compact(seq, seq, { to: seq, reap: 0 });
    expect(await returnedKeys([a.store, b.store, c.store])).toEqual([[], ['login'], []]);

    await b.stop();
    const refilled = await start('b');
    await expect.poll(() => refilled.store.get('visits')).toBeDefined();
    await expect.poll(() => refilled.node.status().complete).toBe(true);
    expect(await returnedKeys([a.store, refilled.store, c.store])).toEqual([[], [], []]);

    await refilled.stop();
    await (await openLog(refilled.store)).compact(seq, seq);
    expect((await contentOf(refilled.store)).filter((key) => key !== '-')).toEqual(['visits']);
    expect(await returnedKeys([refilled.store, b.store])).toEqual([[], ['login']]);
  });
});
