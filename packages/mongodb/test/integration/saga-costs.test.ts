// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import { systemRuntime } from '@quorate/runtime';
import {
  createCoordinator,
  defineSaga,
  pruneBarrier,
  type SagaContext,
  surveySagas,
} from '@quorate/tcc-saga';
import type { ClientSession, Db, Document } from 'mongodb';
import { expect, test } from 'vitest';
import { handleOf } from '../../src/handle.js';
import { mongoBarrier, mongoLocks, pruneLocks } from '../../src/index.js';
import { databaseParts } from '../../src/parts.js';
import { Access } from '../../src/sagas/access.js';
import { claim } from '../../src/sagas/leases.js';
import { testDatabase } from './server.js';

const FAR_MS = 4_000_000_000_000;

/** Copies a document of a collection, with the fields that `change` gives. */
async function multiply(
  db: Db,
  name: string,
  filter: Document,
  count: number,
  change: (id: string) => Document,
): Promise<void> {
  const model = await db.collection(name).findOne(filter);
  const copies = Array.from({ length: count }, (_, at) => `copy ${JSON.stringify(filter)} ${String(at)}`);
  await db
    .collection<{ _id: string }>(name)
    .insertMany(copies.map((_id) => ({ ...model, _id, ...change(_id) })));
}

/** The index keys and documents that the server examines for the same work, beside `size` sagas, branches and keys of each kind. */
async function examined(size: number): Promise<number> {
  await using site = await testDatabase({}, { timeoutMs: 120_000 });
  const { db, database } = site;
  const body = async (s: SagaContext<null, Record<string, unknown>, ClientSession>): Promise<void> => {
    const call = { gid: s.id, branch: 'b', op: 'run' } as const;
    await s.transaction('a', {
      run: (tx) => mongoBarrier(database, tx, call, () => 'x'.repeat(2_000)),
      timeoutMs: 120_000,
    });
    await s.waitFor('go');
  };
  const order = defineSaga('order', body, { limit: { perKey: 1, key: () => 'own' } });
  await using coordinator = createCoordinator({
    db: database,
    definitions: [order],
    leaseMs: 900_000,
    timeoutMs: 120_000,
  });
  await using locks = createLocks(mongoLocks(database), { leaseMs: 900_000 });
  async function work(id: string): Promise<void> {
    await coordinator.begin(order, { id, dedupeKey: id, input: null, labels: { id } });
    await coordinator.drain();
    await coordinator.signal(id, 'go');
    await coordinator.drain({});
    expect(await coordinator.list({ dedupeKey: id })).toMatchObject([{ status: 'completed' }]);
    expect(await coordinator.list({ labels: { id } })).toHaveLength(1);
    const lease = await locks.acquire(id);
    expect(await databaseParts(handleOf(database)).heldKeys()).toEqual([id]);
    await lease.release();
    await surveySagas(coordinator).named(id);
    const recent = { olderThanMs: 3_600_000, batchSize: 10 };
    await Promise.all([
      coordinator.prune(recent),
      pruneBarrier(database, recent),
      pruneLocks(database, recent),
    ]);
  }
  await work('first');
  const saga =
    (changes: Document) =>
    (id: string): Document => ({ saga: id, dedupeKey: id, ...changes });
  const unfinished = { open: true, endedMs: null, status: 'running', queued: null };
  await multiply(db, 'quorate_saga', { _id: 'first' }, size, saga({}));
  await multiply(
    db,
    'quorate_saga',
    { dedupeKey: 'first' },
    size,
    saga({ ...unfinished, nextRunMs: FAR_MS }),
  );
  await multiply(
    db,
    'quorate_saga',
    { saga: 'first', fence: { $gt: 0 } },
    size,
    saga({ ...unfinished, definition: 'other', nextRunMs: 1 }),
  );
  await multiply(db, 'quorate_barrier', {}, size, () => ({}));
  await multiply(db, 'quorate_lock', { _id: 'first' }, size, () => ({}));

  return await examinedBy(db, () => work('second'));
}

/** The index keys and documents that the server examines during `work`. */
async function examinedBy(db: Db, work: () => Promise<void>): Promise<number> {
  await db.command({ profile: 2 });
  await work();
  await db.command({ profile: 0 });
  const statements = await db
    .collection<{ keysExamined?: number; docsExamined?: number }>('system.profile')
    .find()
    .toArray();
  return statements.reduce(
    (sum, { keysExamined = 0, docsExamined = 0 }) => sum + keysExamined + docsExamined,
    0,
  );
}

test('a saga, a lock and pruning examine no more beside ten times as many ended, sleeping and foreign sagas', async () => {
  const [few, many] = [await examined(200), await examined(2_000)];
  expect(few).toBeGreaterThan(20);
  // A poll more or less is a matter of timing. One scan of the larger set would add 2,000.
  expect(many).toBeLessThan(few + 1_000);
});

/** The cost of a claim that leaves retries out, beside `size` of them, half of which are due. */
async function examinedForUntried(size: number): Promise<number> {
  await using site = await testDatabase({}, { timeoutMs: 120_000 });
  const order = defineSaga('order', () => Promise.resolve());
  await using coordinator = createCoordinator({
    db: site.database,
    definitions: [order],
    timeoutMs: 120_000,
  });
  await coordinator.begin(order, { id: 'new', input: null });
  let count = 0;
  await multiply(site.db, 'quorate_saga', { _id: 'new' }, size, (saga) => ({
    saga,
    attempts: 1,
    nextRunMs: count++ % 2 === 0 ? 1 : FAR_MS,
  }));
  const options = { runtime: systemRuntime, hooksPerCommit: 1, timeoutMs: 120_000, idleTimeoutMs: 120_000 };
  const wanted = { owner: 'us', definitions: [order], limit: 5, leaseMs: 900_000, retries: false };
  return await examinedBy(site.db, async () => {
    expect(await claim(new Access(handleOf(site.database), options), wanted)).toMatchObject([{ id: 'new' }]);
  });
}

test('a claim of untried sagas examines no more beside ten times as many that wait for a retry', async () => {
  const [few, many] = [await examinedForUntried(100), await examinedForUntried(1_000)];
  expect(few).toBeGreaterThan(0);
  expect(many).toBeLessThan(few + 50);
});
