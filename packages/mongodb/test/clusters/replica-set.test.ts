// @tier night
import { createLocks } from '@quorate/distributed-lock';
import { createOutbox, createRelay } from '@quorate/outbox';
import { deferred, retry, sleep, systemRuntime } from '@quorate/runtime';
import {
  type Instance,
  type MongoReplicaSet,
  startMongoReplicaSet,
  startMongoStandalone,
} from '@quorate/testing';
import { type ClientSession, type Db, type Document, MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { mongoDatabase, mongoLocks } from '../../src/index.js';
import { audit, openBank } from './bank.js';

let set: MongoReplicaSet;
beforeAll(async () => {
  set = await startMongoReplicaSet();
});
afterAll(() => set[Symbol.asyncDispose]());

/** The client prefers fast answers to safe ones. */
function connect(name: string): Db {
  const client = new MongoClient(set.url, {
    writeConcern: { w: 1 },
    appName: name,
    heartbeatFrequencyMS: 500,
  });
  onTestFinished(() => client.close());
  return client.db(name);
}

async function failPoint(member: Instance, name: string, mode: unknown, data: Document = {}): Promise<void> {
  await using client = new MongoClient(member.url);
  await client.db('admin').command({ configureFailPoint: name, mode, data });
}

const untilDone = <T>(work: () => Promise<T>): Promise<T> =>
  retry(systemRuntime, work, { attempts: 100, maxMs: 500 });

test('a standalone server is refused with the cure', async () => {
  await using server = await startMongoStandalone();
  await using client = new MongoClient(server.url);
  const { coordinator } = openBank(mongoDatabase(client.db()));
  await expect(coordinator.list()).rejects.toThrow(/MONGODB_STANDALONE.*rs\.initiate/);
});

test('a commit whose answer is lost is repeated without the work, and a transaction that the server aborts runs again', async () => {
  const db = connect('commits');
  const rows = await db.createCollection('rows', { writeConcern: { w: 'majority' } });
  const primary = await set.primary();
  const runsOf = async (times: number, data: Document): Promise<number> => {
    await failPoint(primary, 'failCommand', { times }, { ...data, appName: 'commits' });
    let runs = 0;
    await mongoDatabase(db).transaction((session) => rows.insertOne({ run: ++runs }, { session }), {
      timeoutMs: 60_000,
    });
    return runs;
  };
  const commit = { failCommands: ['commitTransaction'] };
  expect(await runsOf(4, { ...commit, closeConnection: true })).toBe(1);
  expect(
    await runsOf(2, {
      ...commit,
      writeConcernError: { code: 64, errmsg: 'waiting for replication timed out' },
    }),
  ).toBe(1);
  expect(await runsOf(1, { ...commit, errorCode: 251 })).toBe(2);
  expect(await runsOf(2, { failCommands: ['insert'], closeConnection: true })).toBe(3);
  expect(await rows.countDocuments()).toBe(4);

  await failPoint(
    primary,
    'failCommand',
    { times: 1 },
    { ...commit, blockConnection: true, blockTimeMS: 5_000, appName: 'commits' },
  );
  const late = mongoDatabase(db).transaction((session) => rows.insertOne({}, { session }), {
    timeoutMs: 300,
  });
  await expect(late).rejects.toMatchObject({ code: 'UNKNOWN_OUTCOME' });
});

test.for(['insert', 'update', 'commitTransaction'])(
  'transactions that lose their connections together at %s all commit once',
  async (command) => {
    const db = mongoDatabase(connect(command));
    const rows = await db.db.createCollection('rows', { writeConcern: { w: 'majority' } });
    const outbox = createOutbox({ db });
    await outbox.status(db);
    const loss = { failCommands: [command], appName: command, closeConnection: true };
    await failPoint(
      await set.primary(),
      'failCommand',
      { times: 6 },
      { ...loss, blockConnection: true, blockTimeMS: 1_000 },
    );
    const place = async (session: ClientSession): Promise<void> => {
      await rows.insertOne({}, { session });
      await outbox.publish(session, { topic: 'placed', payload: 1 });
    };
    await Promise.all(Array.from({ length: 6 }, () => db.transaction(place)));
    expect([await rows.countDocuments(), (await outbox.status(db)).pending]).toEqual([6, 6]);
  },
);

test('transfers commit exactly once through lost answers, an election, and a primary whose last writes are rolled back', async () => {
  const db = connect('bank');
  await db.createCollection('postings', { writeConcern: { w: 'majority' } });
  const { coordinator, transfer } = openBank(mongoDatabase(db));
  onTestFinished(() => coordinator.close({ drainMs: 0 }));
  await coordinator.start();
  const amounts = new Map<string, number>();
  /** Begins ten transfers, has the fault strike while they run, and waits for their ends. */
  async function during(fault: () => Promise<unknown>): Promise<void> {
    const ids = Array.from({ length: 10 }, (_, at) => `transfer ${String(amounts.size + at)}`);
    for (const [at, id] of ids.entries()) amounts.set(id, at + 1);
    const begin = (id: string, input: number): Promise<unknown> =>
      untilDone(() => coordinator.begin(transfer, { id, input }));
    await Promise.all(ids.slice(0, 7).map((id, at) => begin(id, at + 1)));
    await Promise.all([fault(), ...ids.slice(7).map((id, at) => begin(id, at + 8))]);
    const ends = await Promise.all(ids.map((id) => untilDone(() => coordinator.wait(id))));
    expect(ends.map(({ status }) => status)).toEqual(
      ids.map((_, at) => (at % 5 === 4 ? 'compensated' : 'completed')),
    );
  }

  const lostAnswers = {
    failCommands: ['commitTransaction', 'findAndModify'],
    closeConnection: true,
    appName: 'bank',
  };
  const first = await set.primary();
  await during(() => failPoint(first, 'failCommand', { times: 6 }, lostAnswers));
  await during(() =>
    untilDone(() => db.admin().command({ replSetStepDown: 5, secondaryCatchUpPeriodSecs: 4 })),
  );

  const doomed = await set.primary();
  const others = set.members.filter((member) => member !== doomed);
  const markers = db.collection('markers');
  await during(async () => {
    for (const other of others) await failPoint(other, 'stopReplProducer', 'alwaysOn');
    await markers.insertOne({});
    await doomed.kill();
    for (const other of others) await failPoint(other, 'stopReplProducer', 'off');
    await set.primary(others);
  });
  await doomed.restart();
  // The marker was acknowledged by one member only, and shows that history was really lost.
  expect(await markers.countDocuments()).toBe(0);
  await audit(db, amounts);
});

test('a lock stays held through an election, and the next fence is higher', async () => {
  const db = connect('locks');
  await using locks = createLocks(mongoLocks(mongoDatabase(db)), { leaseMs: 120_000 });
  await using rivals = createLocks(mongoLocks(mongoDatabase(connect('locks'))), { leaseMs: 120_000 });
  const lease = await locks.acquire('key');
  const primary = await set.primary();
  await primary.kill();
  await set.primary(set.members.filter((member) => member !== primary));
  await primary.restart();
  expect(await rivals.tryAcquire('key')).toBeUndefined();
  await lease.release();
  await using next = await rivals.acquire('key');
  expect(next.fence).toBeGreaterThan(lease.fence);
});

test('a commit with w: 1 is found by the next call, although the secondaries lag', async () => {
  const db = mongoDatabase(connect('weak'));
  const { coordinator, transfer } = openBank(db);
  const [outbox, seen] = [createOutbox({ db }), new Array<unknown>()];
  await using relay = createRelay({ db, publish: { placed: ({ payload }) => seen.push(payload) } });
  await Promise.all([coordinator.list(), relay.start()]);
  const primary = await set.primary();
  const others = set.members.filter((member) => member !== primary);
  for (const other of others) await failPoint(other, 'stopReplProducer', 'alwaysOn');
  await using session = db.db.client.startSession();
  await session.withTransaction(async (tx) => {
    await coordinator.begin(transfer, { id: 'weak', input: 1, tx });
    await outbox.publish(tx, { topic: 'placed', payload: 1 });
  });
  const answers = Promise.all([coordinator.status('weak'), relay.drain().then(() => [...seen])]);
  await sleep(systemRuntime, 500);
  const early = [...seen];
  for (const other of others) await failPoint(other, 'stopReplProducer', 'off');
  expect([early, ...(await answers)]).toMatchObject([[], { id: 'weak' }, [1]]);
});

test("with default options, calls outlast an election that takes longer than Mongoose's buffer waits", async () => {
  await using slow = await startMongoReplicaSet({ electionTimeoutMs: 12_000 });
  const connection = await mongoose.createConnection(slow.url).asPromise();
  onTestFinished(() => connection.close());
  const Order = connection.model('Order', new mongoose.Schema({}));
  const db = mongoDatabase(connection);
  const [outbox, { coordinator, transfer }] = [createOutbox({ db }), openBank(db, {})];
  await using locks = createLocks(mongoLocks(db));
  await Promise.all([Order.init(), outbox.status(db), coordinator.list(), locks.using('key', () => 0)]);
  const killed = deferred();
  const stops = [0, 1, 2, 3].map(() => deferred());
  const requests = stops.map((stop, stage) => {
    const order = new Order();
    return db.transaction(async (session) => {
      const calls = [
        () => order.save({ session }),
        () => outbox.publish(session, { topic: 'placed', payload: stage }),
        () => coordinator.begin(transfer, { input: 1, tx: session }),
      ];
      for (const call of calls.slice(0, stage)) await call();
      stop.resolve();
      await killed.promise;
      for (const call of calls.slice(stage)) await call();
    });
  });
  await Promise.all(stops.map(({ promise }) => promise));
  await (await slow.primary()).kill();
  await expect
    .poll(() => connection.readyState, { timeout: 30_000 })
    .toBe(mongoose.ConnectionStates.disconnected);
  killed.resolve();
  await Promise.all([...requests, coordinator.begin(transfer, { input: 1 }), locks.using('key', () => 0)]);
  const counts = [
    await Order.countDocuments(),
    (await outbox.status(db)).pending,
    (await coordinator.list()).length,
  ];
  expect(counts).toEqual([4, 4, 5]);
});
