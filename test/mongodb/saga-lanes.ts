// The worlds of `npm run fuzz -- sagas --database mongodb`. They are here because `tcc-saga` does not depend on `mongodb`.
import { type MongoDatabase, mongoDatabase } from '@quorate/mongodb';
import { sleep, systemRuntime } from '@quorate/runtime';
import { freshDatabase } from '@quorate/testing';
import { type ClientSession, type Db, MongoClient } from 'mongodb';
import { handleOf } from '../../packages/mongodb/src/handle.js';
import type { Lanes, World } from '../../packages/tcc-saga/test/fuzz/worlds.js';

/** Gives each lane a database of its own. */
export function openLanes(): Lanes {
  const closers: (() => Promise<void>)[] = [];
  return {
    async add() {
      const fresh = await freshDatabase('mongodb');
      const client = new MongoClient(fresh.url);
      closers.push(() => client.close().then(() => fresh.drop()));
      const db = client.db();
      await db.createCollection('postings');
      const world = worldOf(db);
      return async () => {
        for (const name of ['quorate_saga', 'postings']) await db.collection(name).deleteMany();
        return world;
      };
    },
    close: () => Promise.all(closers.map((close) => close())),
  };
}

/** The programs name the types of SQL, but only pass the database and its transactions on. */
function worldOf(db: Db): World {
  const postings = db.collection<{ entry: string; amount: number }>('postings');
  return {
    runtime: systemRuntime,
    slowness: 4,
    marginMs: 100,
    db: mongoDatabase(db) as never,
    connect: (isAlive) => mortal(db, isAlive) as never,
    pass: (ms) => sleep(systemRuntime, ms),
    post: (tx, entry, amount) =>
      postings.insertOne({ entry, amount }, { session: tx as unknown as ClientSession }),
    async balances() {
      const totals = new Map<string, number>();
      for await (const { entry, amount } of postings.find())
        totals.set(entry, (totals.get(entry) ?? 0) + amount);
      return totals;
    },
  };
}

/** After the death of its process it sends nothing, commits nothing, and passes on no answer. */
function mortal(db: Db, isAlive: () => boolean): MongoDatabase {
  const whileAlive = async <T>(call: () => Promise<T>): Promise<T> => {
    const result = isAlive() ? await call() : undefined;
    if (!isAlive()) throw new Error('the process has died');
    return result as T;
  };
  const database = mongoDatabase(db);
  const handle = handleOf(database);
  const [run, transaction] = [handle.run.bind(handle), handle.transaction.bind(handle)];
  handle.run = (what, work, limits) => whileAlive(() => run(what, work, limits));
  handle.transaction = (work, options) =>
    whileAlive(() => transaction((tx) => whileAlive(() => work(tx)), options));
  return database;
}
