// @tier night
import { createLocks } from '@quorate/distributed-lock';
import { createCoordinator, defineSaga, type SagaContext, surveySagas } from '@quorate/tcc-saga';
import { type MongoCluster, startMongoCluster } from '@quorate/testing';
import { type ClientSession, MongoClient } from 'mongodb';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { mongoBarrier, mongoDatabase, mongoFenceGuard, mongoLocks } from '../../src/index.js';
import { audit, openBank } from './bank.js';

let cluster: MongoCluster;
let client: MongoClient;
let shards: MongoClient[];
beforeAll(async () => {
  cluster = await startMongoCluster();
  client = new MongoClient(cluster.url);
  shards = cluster.shards.map(({ url }) => new MongoClient(url));
});
afterAll(async () => {
  await Promise.all([client, ...shards].map((one) => one.close()));
  await cluster[Symbol.asyncDispose]();
});

test('sagas spread over both shards, begin once for each dedupe key, commit once, and are pruned', async () => {
  const db = client.db('bank');
  await db.createCollection('postings');
  const database = mongoDatabase(db, { sharded: true, timeoutMs: 60_000 });
  const { coordinator, transfer } = openBank(database);
  await using running = coordinator;
  await expect.poll(() => running.list().catch(() => undefined)).toEqual([]);
  await running.start();
  const amounts = new Map<string, number>();
  for (let input = 1; input <= 24; input++) {
    const begin = (): Promise<{ id: string }> => running.begin(transfer, { input, dedupeKey: String(input) });
    const [one, twin] = await Promise.all([begin(), begin()]);
    expect(twin.id).toBe(one.id);
    amounts.set(one.id, input);
  }
  await Promise.all([...amounts.keys()].map((id) => running.wait(id)));
  await audit(db, amounts);
  for (const shard of shards)
    expect(await shard.db('bank').collection('quorate_saga').countDocuments()).toBeGreaterThan(0);
  expect((await surveySagas(running).ended({ status: 'compensated' }, 10)).instances).toHaveLength(4);
  expect(await running.prune({ olderThanMs: 0 })).toBe(24);
  expect(await db.collection('quorate_saga').countDocuments()).toBe(0);

  await using locks = createLocks(mongoLocks(database));
  await using lease = await locks.acquire('key');
  const guarded = (): Promise<unknown> =>
    database.transaction(async (session) => {
      await mongoFenceGuard(database, session, 'key', lease.fence);
      return mongoBarrier(database, session, { gid: 'g', branch: 'b', op: 'try' }, () => 1);
    });
  expect([await guarded(), await guarded()]).toMatchObject([
    { outcome: 'executed' },
    { outcome: 'duplicate' },
  ]);
});

test('every statement that names a saga goes to one shard: its begin, claims, steps, pages, signal and end', async () => {
  const order = defineSaga('order', async (s: SagaContext<null, Record<string, unknown>, ClientSession>) => {
    await s.transaction('quote', { run: () => 'x'.repeat(2_000), timeoutMs: 60_000 });
    await s.waitFor('paid');
  });
  const db = mongoDatabase(client.db('shop'), { sharded: true });
  await using coordinator = createCoordinator({ db, definitions: [order], timeoutMs: 60_000 });
  await coordinator.list();
  for (const shard of shards) await shard.db('shop').command({ profile: 2 });
  const homes = new Set<number>();
  for (const id of ['saga-a', 'saga-b', 'saga-c', 'saga-d', 'saga-e', 'saga-f']) {
    await coordinator.begin(order, { id, input: null });
    await coordinator.drain();
    await coordinator.signal(id, 'paid');
    await coordinator.drain();
    expect(await coordinator.status(id)).toMatchObject({ status: 'completed' });
    const counts: number[] = [];
    for (const shard of shards) {
      const profile = await shard
        .db('shop')
        .collection('system.profile')
        .find({ ns: 'shop.quorate_saga' })
        .toArray();
      counts.push(profile.filter((entry) => JSON.stringify(entry['command']).includes(id)).length);
    }
    expect(Math.min(...counts)).toBe(0);
    expect(Math.max(...counts)).toBeGreaterThan(8);
    homes.add(counts.indexOf(0));
  }
  expect(homes.size).toBe(2);
});

test('collections that have data are sharded later, and a process without the option goes on', async () => {
  const order = defineSaga('order', (s) => s.waitFor('paid'));
  const options = { definitions: [order], timeoutMs: 60_000 };
  await using before = createCoordinator({ db: mongoDatabase(client.db('grown')), ...options });
  await before.begin(order, { id: 'it', dedupeKey: 'key', input: null });
  await using after = createCoordinator({
    db: mongoDatabase(client.db('grown'), { sharded: true }),
    ...options,
  });
  await after.signal('it', 'paid');
  await before.drain();
  expect(await after.status('it')).toMatchObject({ status: 'completed' });
  const layout = client.db('config').collection<{ _id: string }>('collections');
  expect(await layout.findOne({ _id: 'grown.quorate_saga' })).toMatchObject({ key: { saga: 'hashed' } });
});
