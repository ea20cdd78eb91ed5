// @tier night
import { mongoDatabase } from '@quorate/mongodb';
import { createOutbox, createRelay, createScheduler, createSessionInbox } from '@quorate/outbox';
import { deferred } from '@quorate/runtime';
import { type Instance, startMongoCluster, startMongoReplicaSet, withMongo } from '@quorate/testing';
import { type Document, MongoClient, ObjectId } from 'mongodb';
import { expect, it } from 'vitest';
import { numbers, PATIENT } from '../integration/event-support.js';
import { eventsTrial } from '../fuzz/events-trial.js';

const tell = (members: readonly Instance[], command: Document): Promise<unknown> =>
  Promise.all(members.map(({ url }) => withMongo(url, (client) => client.db('admin').command(command))));

it('keeps events through a rollback, a step-down and the loss of the history of change streams', async () => {
  await using set = await startMongoReplicaSet({ electionTimeoutMs: 3_000 });
  await using client = await new MongoClient(set.url, { writeConcern: { w: 1 } }).connect();
  const rollBack = async (meanwhile: () => Promise<unknown>): Promise<void> => {
    const primary = await set.primary();
    const others = set.members.filter((member) => member !== primary);
    await tell(others, { configureFailPoint: 'stopReplProducer', mode: 'alwaysOn' });
    await meanwhile();
    await primary.kill();
    await tell(others, { configureFailPoint: 'stopReplProducer', mode: 'off' });
    await set.primary(others);
    await primary.restart();
  };

  // A handler that does not wait for a majority loses its write, so its message must come again.
  const db = mongoDatabase(client.db('weak'));
  const effects = await client.db('weak').createCollection('effects', { writeConcern: { w: 'majority' } });
  const [fetched, lags, begun, gate] = [deferred(), deferred(), deferred(), deferred()];
  const handled: unknown[] = [];
  const handle = async ({ payload }: { payload: unknown }): Promise<void> => {
    fetched.resolve();
    await lags.promise;
    await effects.insertOne({ payload }, { writeConcern: { w: 1 } });
    handled.push(payload);
    begun.resolve();
    await gate.promise;
  };
  const publish = (payload: number): Promise<unknown> =>
    db.transaction((tx) => createOutbox({ db }).publish(tx, { topic: 't', payload }), { timeoutMs: 60_000 });
  await using relay = createRelay({
    db,
    publish: { t: handle },
    leaseMs: 120_000,
    publishTimeoutMs: 200_000,
    onError: () => undefined,
  });
  await relay.start();
  await publish(1);
  await fetched.promise;
  await rollBack(() => {
    lags.resolve();
    return begun.promise;
  });
  gate.resolve();
  await expect.poll(() => handled, PATIENT).toEqual([1, 1]);
  expect(await effects.countDocuments()).toBe(1);

  const lost = { failCommands: ['getMore'], errorCode: 286, errorLabels: ['NonResumableChangeStreamError'] };
  const primary = await set.primary();
  await tell([primary], { configureFailPoint: 'failCommand', mode: 'alwaysOn', data: lost });
  await publish(2);
  await expect.poll(() => handled, PATIENT).toEqual([1, 1, 2]);
  await tell([primary], { configureFailPoint: 'failCommand', mode: 'off' });
  await relay.close();

  const faults = [
    () => rollBack(() => client.db('weak').collection('effects').insertOne({})),
    async () =>
      tell([await set.primary()], { replSetStepDown: 5, force: true, secondaryCatchUpPeriodSecs: 2 }),
  ];
  const counts = await eventsTrial(2, { db: client.db('trial'), fault: async () => faults.shift()?.() });
  expect([faults.length, counts['committed']]).toEqual([0, expect.any(Number)]);
}, 600_000);

it('sends the work for one key to one of two shards', async () => {
  await using cluster = await startMongoCluster();
  await using client = await new MongoClient(cluster.url).connect();
  const db = mongoDatabase(client.db(), { sharded: true, timeoutMs: 60_000 });
  const outbox = createOutbox({ db, numbered: true });
  const relay = createRelay({ db, publish: { t: () => undefined }, leaseMs: 120_000 });
  await relay.drain();
  const onShards = <T>(work: (shard: MongoClient) => Promise<T>): Promise<T[]> =>
    Promise.all(cluster.shards.map(({ url }) => withMongo(url, work)));
  /** The shards that got a write to a collection during `work`. */
  const writers = async (collection: string, work: () => Promise<unknown>): Promise<number[]> => {
    await onShards((shard) => shard.db().command({ profile: 2 }));
    await work();
    const counts = await onShards(async (shard) => {
      await shard.db().command({ profile: 0 });
      const profile = shard.db().collection('system.profile');
      const isWrite = {
        $or: [{ op: { $in: ['update', 'remove'] } }, { 'command.findAndModify': { $exists: true } }],
      };
      const count = await profile.countDocuments({ ns: `test.${collection}`, ...isWrite });
      await profile.drop();
      return count;
    });
    return counts.flatMap((count, shard) => (count > 0 ? shard : []));
  };
  const used = new Set<number>();
  for (const key of numbers(8).map(String)) {
    const shards = await writers('quorate_outbox', async () => {
      await db.transaction((tx) =>
        outbox.publish(
          tx,
          numbers(3).map((payload) => ({ topic: 't', key, payload })),
        ),
      );
      await relay.drain();
    });
    expect(shards).toHaveLength(1);
    used.add(shards[0] ?? -1);
  }
  expect([used, (await outbox.status(db)).pending]).toEqual([new Set([0, 1]), 0]);
  const inbox = createSessionInbox({ db, consumer: 'c' });
  await inbox.has(db, 'm');
  expect(await writers('quorate_inbox', () => inbox.transaction(db, 'm', () => new ObjectId()))).toHaveLength(
    1,
  );

  let runs = 0;
  await using scheduler = createScheduler({ db, jobs: { j: { cron: '0 0 29 2 *', run: () => runs++ } } });
  await scheduler.runNow('j');
  await scheduler.drain();
  expect(runs).toBe(1);
  expect((await eventsTrial(3, { db: client.db(), sharded: true }))['committed']).toBeGreaterThan(0);
}, 600_000);
