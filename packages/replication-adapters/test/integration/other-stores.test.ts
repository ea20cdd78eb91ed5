// @tier slow
import type { ReplicaStore } from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { storeConformance } from '@quorate/replication-adapters/conformance';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase, service } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import { afterAll, describe, expect, it } from 'vitest';
import { storesIn } from './sql-history.js';

const runner = { describe, it };
let stores = 0;

const database = await freshDatabase('mysql');
const pool = createPool({ uri: database.url, connectionLimit: 4 });
const mysql = mysqlDatabase(pool);
const redis = new Redis(await service('redis'));
const prefix = `${database.name}:`;
const sqlite = new Sqlite(':memory:');
const embedded = sqliteDatabase(sqlite);

afterAll(async () => {
  await pool.end();
  await database.drop();
  const keys = await redis.keys(`${prefix}*`);
  if (keys.length > 0) await redis.del(keys);
  await redis.quit();
  sqlite.close();
});

storeConformance({ name: 'a store in MariaDB or MySQL', runner, ...storesIn(mysql) });
storeConformance({ name: 'a store in SQLite', runner, ...storesIn(embedded) });

const PARTS = ['head', 'order', 'bodies', 'keys', 'before', 'newest'];
const names = new Map<ReplicaStore, string>();
const keyOf = (store: ReplicaStore, part: string) => `${prefix}{${String(names.get(store))}}:${part}`;
function open(name = `node-${String(++stores)}`): Promise<ReplicaStore> {
  const store = redisStore(redis, { prefix, name });
  names.set(store, name);
  return Promise.resolve(store);
}

storeConformance({
  name: 'a store in Redis',
  runner,
  setup: () => open(),
  reopen: (store) => open(names.get(store)),
  history: {
    empty: async (store) => {
      await redis.del(PARTS.map((part) => keyOf(store, part)));
    },
    async snapshot(store) {
      const copy = await open();
      const copyAll = async (from: ReplicaStore, to: ReplicaStore) => {
        for (const part of PARTS) await redis.copy(keyOf(from, part), keyOf(to, part));
      };
      await copyAll(store, copy);
      return (into) => copyAll(copy, into);
    },
  },
});

it('a store in Redis compacts more entries than one command takes, and leaves nothing of the replaced ones', async () => {
  const store = await open();
  // One key is written all the time, and the others far apart.
  const entries = Array.from({ length: 1_800 }, (_, at) => ({
    seq: at + 1,
    epoch: 1,
    atMs: at,
    hash: 'h',
    key: at % 2 === 0 ? 'busy' : `k${at % 600}`,
    value: new Uint8Array(1),
  }));
  await store.append({ epoch: 1, notes: '' }, 0, entries);
  await store.compact(700, 0, { to: 0, reap: 0 });
  await store.compact(1_800, 1_800, { to: 700, reap: 0 });
  const newest = [...new Map(entries.map(({ key, seq }) => [key, seq])).values()].sort((a, b) => a - b);
  expect((await store.read(0, 1_000_000)).map(({ seq }) => seq)).toEqual(newest);
  const sizes = await Promise.all(['bodies', 'keys', 'before'].map((part) => redis.hlen(keyOf(store, part))));
  expect(sizes).toEqual([301, 301, 0]);
});
