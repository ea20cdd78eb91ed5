// @tier slow
import { deferred, retry, systemRuntime } from '@quorate/runtime';
import { isOutage } from '@quorate/runtime/internal';
import { cuttingRelay, isolated } from '@quorate/testing';
import { type ClientSession, type CommandStartedEvent, Long, MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { expect, test } from 'vitest';
import { handleOf } from '../../src/handle.js';
import { mongoDatabase } from '../../src/index.js';
import { testDatabase } from './server.js';

interface Counter {
  _id: string;
  n: number;
}

const counters = { name: 'counters', version: 1, collections: [{ name: 'counters' }] };

test('our statements use the primary, majority concerns and plain numbers, whatever the client prefers', async () => {
  await using site = await testDatabase({
    writeConcern: { w: 1 },
    readConcernLevel: 'available',
    readPreference: 'secondary',
    promoteValues: false,
    promoteLongs: false,
    monitorCommands: true,
  });
  const sent: CommandStartedEvent[] = [];
  site.client.on('commandStarted', (event) => sent.push(event));
  const handle = handleOf(site.database);
  const numbers = handle.collection<{ _id: string; n: Long | number }>('numbers');
  await handle.run('a write', (o) => numbers.insertOne({ _id: 'a', n: Long.fromNumber(7) }, o));
  expect(await handle.run('a read', (o) => numbers.findOne({}, o))).toEqual({ _id: 'a', n: 7 });
  expect(sent.map(({ command }) => command)).toMatchObject([
    { writeConcern: { w: 'majority' }, maxTimeMS: 30_000 },
    { readConcern: { level: 'majority' }, maxTimeMS: 30_000 },
  ]);
  expect(JSON.stringify(sent[1]?.command)).not.toContain('secondary');
});

test('transactions that conflict run again until each has committed once, and one that throws leaves nothing', async () => {
  await using site = await testDatabase({}, { timeoutMs: 60_000 });
  const all = site.db.collection<Counter>('counters');
  await all.insertOne({ _id: 'a', n: 0 });
  const add = (fails: boolean): Promise<void> =>
    site.database.transaction(async (session) => {
      await all.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session });
      if (fails) throw new Error('refused');
    });
  await Promise.all([
    ...Array.from({ length: 8 }, () => add(false)),
    expect(add(true)).rejects.toThrow('refused'),
  ]);
  expect(await all.findOne()).toMatchObject({ n: 8 });
});

test('a transaction with an unknown option rejects, and runs nothing', async () => {
  await using site = await testDatabase();
  let runs = 0;
  const result = site.database.transaction(() => Promise.resolve(runs++), { retry: 0 });
  await expect(result).rejects.toMatchObject({ option: 'MongoDatabase.transaction.retry' });
  expect(runs).toBe(0);
});

test('conflicts outlast the deadline of a statement, and end with advice after a timeoutMs of the call', async () => {
  await using site = await testDatabase();
  const database = mongoDatabase(site.db, { timeoutMs: 1 });
  const all = site.db.collection<Counter>('counters');
  await all.insertOne({ _id: 'a', n: 0 });
  const holder = site.db.client.startSession();
  holder.startTransaction();
  await all.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session: holder });
  const add = (session: ClientSession) => all.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session });

  await expect(database.transaction(add, { timeoutMs: 20 })).rejects.toMatchObject({
    code: 'TRANSACTION_CONFLICT',
    cause: { code: 112 },
  });
  await expect(database.transaction(add, { retries: 2 })).rejects.toMatchObject({ code: 112 });
  let runs = 0;
  const patient = database.transaction(async (session) => {
    if (++runs === 5) throw new Error('still running');
    await add(session);
  });
  await expect(patient).rejects.toThrow('still running');
  await holder.endSession();
  expect(await all.findOne()).toMatchObject({ n: 0 });
});

test('a signal rolls a transaction back, and a late statement of it writes nothing', async () => {
  await using site = await testDatabase();
  const all = site.db.collection<Counter>('counters');
  await all.insertOne({ _id: 'a', n: 0 });
  const stop = new AbortController();
  const late = deferred<() => Promise<unknown>>();
  const running = site.database.transaction(
    async (session) => {
      const add = (): Promise<unknown> => all.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session });
      await add();
      late.resolve(add);
      await deferred().promise;
    },
    { signal: stop.signal },
  );
  const add = await late.promise;
  stop.abort(new Error('enough'));
  await expect(running).rejects.toThrow('enough');
  await expect(add()).rejects.toThrow();
  expect(await all.findOne()).toMatchObject({ n: 0 });
});

test('a transaction heeds the signal of a request, which is a getter', async () => {
  await using site = await testDatabase();
  const request = new Request('http://shop.invalid', { signal: AbortSignal.abort(new Error('enough')) });
  await expect(site.database.transaction(() => Promise.resolve(), request)).rejects.toThrow('enough');
});

test('collections are set up by many processes at once, gain the indexes of a later version, and are checked without migrate', async () => {
  await using site = await testDatabase();
  const handle = handleOf(site.database);
  await expect(handle.setUp(counters, { migrate: false })).rejects.toMatchObject({ code: 'SCHEMA_OUTDATED' });
  await Promise.all([1, 2, 3].map(() => handle.setUp(counters)));
  const indexes = [{ key: { n: 1 }, name: 'by_n' }];
  await handle.setUp({ ...counters, version: 2, collections: [{ name: 'counters', indexes }] });
  await handle.setUp(counters, { migrate: false });
  expect(await site.db.collection('counters').indexExists('by_n')).toBe(true);
  await expect(handleOf(mongoDatabase(site.db, { sharded: true })).setUp(counters)).rejects.toMatchObject({
    code: 'MONGODB_NOT_SHARDED',
  });
});

test('a dropped collection or index is refused without migrate, and otherwise made again, also while in use', async () => {
  await using site = await testDatabase();
  const handle = handleOf(site.database);
  const set = {
    ...counters,
    collections: [{ name: 'counters', indexes: [{ key: { n: 1 }, name: 'by_n' }] }],
  };
  const all = handle.collection('counters');
  const read = () => handle.runIn(set, 'a read', (o) => all.findOne({}, { ...o, hint: 'by_n' }));
  await read();
  await site.db.dropDatabase();
  await all.insertOne({ n: 1 });
  await expect(read()).rejects.toThrow('hint');
  expect(await read()).toMatchObject({ n: 1 });

  await all.drop();
  await expect(handle.setUp(set, { migrate: false })).rejects.toThrow('lacks the collection counters');
  await all.insertOne({ n: 2 });
  await expect(read()).rejects.toThrow('hint');
  await expect(read()).rejects.toThrow('lacks the index by_n of counters');
  await handle.setUp(set);
  expect(await read()).toMatchObject({ n: 2 });
});

test('a client whose first search for a server failed is connected again, but not one that its owner has closed', async () => {
  await using server = await isolated('mongodb');
  await using client = new MongoClient(server.url, { serverSelectionTimeoutMS: 300 });
  const setUp = () => handleOf(mongoDatabase(client.db())).setUp(counters);
  await server.pause();
  await expect(setUp()).rejects.toSatisfy(isOutage);
  await server.resume();
  await retry(systemRuntime, setUp, { attempts: 30, maxMs: 500, retryable: isOutage });
  await client.close();
  await expect(setUp()).rejects.toMatchObject({ name: 'MongoNotConnectedError' });
});

test("Mongoose's session is accepted inside a transaction; one without a transaction, or of another client, is refused", async () => {
  await using site = await testDatabase();
  const connection = mongoose.createConnection(site.url);
  try {
    const database = mongoDatabase(connection);
    expect(database.db.databaseName).toBe(site.db.databaseName);
    await connection.transaction((session) => {
      expect(handleOf(database).sessionOf(session, 'begin')).toBe(session);
      expect(() => handleOf(site.database).sessionOf(session, 'begin')).toThrow('MONGODB_OTHER_CLIENT');
      return Promise.resolve();
    });
    await using idle = site.client.startSession();
    for (const given of [idle, undefined, site.db]) {
      expect(() => handleOf(site.database).sessionOf(given, 'begin')).toThrow('NOT_IN_TRANSACTION');
    }
    expect(() => mongoDatabase(site.client as never)).toThrow('client.db(name)');
  } finally {
    await connection.close();
  }
});

test("Mongoose's option dbName counts before it has connected", async () => {
  await using site = await testDatabase();
  const connection = mongoose.createConnection(site.url, { dbName: 'elsewhere' });
  const { databaseName } = mongoDatabase(connection).db;
  await (await connection.asPromise()).close();
  expect(databaseName).toBe('elsewhere');
});

test('a commit whose repeat finds no server is asked for again', async () => {
  await using site = await testDatabase();
  const collection = await site.db.createCollection<Counter>('counters');
  await site.database.transaction(async (session) => {
    const commit = session.commitTransaction.bind(session);
    session.commitTransaction = async () => {
      session.commitTransaction = commit;
      await commit();
      throw Object.assign(new Error('no primary'), { name: 'MongoServerSelectionError' });
    };
    await collection.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session, upsert: true });
  });
  expect(await collection.find().toArray()).toEqual([{ _id: 'a', n: 1 }]);
});

test("with socketTimeoutMS, a commit on a silent connection gives the pool's only place back, and takes effect once", async () => {
  await using site = await testDatabase();
  const direct = await site.db.createCollection<Counter>('counters');
  await using relay = await cuttingRelay(site.url);
  // The driver's monitor must not be the one that closes the connection.
  const options = { maxPoolSize: 1, socketTimeoutMS: 1_000, connectTimeoutMS: 600_000 };
  await using client = await new MongoClient(relay.url, options).connect();
  const all = client.db().collection<Counter>('counters');
  let cuts = 0;
  await mongoDatabase(client.db(), { timeoutMs: 50_000 }).transaction(async (session) => {
    await all.updateOne({ _id: 'a' }, { $inc: { n: 1 } }, { session, upsert: true });
    if (cuts++ === 0) relay.cut();
  });
  expect(await direct.find().toArray()).toEqual([{ _id: 'a', n: 1 }]);
});
