import { type LockBackend, StaleFenceError } from '@quorate/distributed-lock';
import type { LockConformanceWorld } from '@quorate/distributed-lock/conformance';
import { systemRuntime } from '@quorate/runtime';
import { MongoClient } from 'mongodb';
import { mongoDatabase, mongoFenceGuard, mongoLocks } from '../../src/index.js';

/** A world of the lock kit over one database, with a `MongoClient` for each client. */
export function lockWorld(url: string, restart?: () => Promise<void>): LockConformanceWorld {
  const clients = new Map<LockBackend, MongoClient>();
  const own = new MongoClient(url);
  const locks = own.db().collection<{ _id: string | number }>('quorate_lock');
  const database = mongoDatabase(own.db());
  return {
    runtime: systemRuntime,
    async client() {
      const client = await new MongoClient(url).connect();
      const backend = mongoLocks(mongoDatabase(client.db()));
      clients.set(backend, client);
      return backend;
    },
    crash: async (backend) => clients.get(backend)?.close(),
    ...(restart !== undefined && { restart }),
    guarded: (key, fence) =>
      database
        .transaction((session) => mongoFenceGuard(database, session, key, fence))
        .then(
          () => true,
          (error: unknown) => {
            if (error instanceof StaleFenceError) return false;
            throw error;
          },
        ),
    async backup(key) {
      const filter = { _id: { $in: [0, key] } };
      const saved = await locks.find(filter).toArray();
      return async () => {
        await locks.deleteMany(filter);
        if (saved.length > 0) await locks.insertMany(saved);
      };
    },
    async teardown() {
      await Promise.all([own, ...clients.values()].map((client) => client.close()));
    },
  };
}
