import type { ReplicaStore } from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { storeConformance } from '@quorate/replication-adapters/conformance';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase, service } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import { afterAll, describe, it } from 'vitest';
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
