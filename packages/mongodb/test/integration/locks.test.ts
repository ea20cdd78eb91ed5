// @tier slow
import { createLocks, type Locks, StaleFenceError } from '@quorate/distributed-lock';
import { lockConformance } from '@quorate/distributed-lock/conformance';
import { leaseRowsCapabilities } from '@quorate/distributed-lock/optimistic';
import { deferred } from '@quorate/runtime';
import { afterAll, beforeAll, describe, expect, it, test } from 'vitest';
import { type Handle, handleOf } from '../../src/handle.js';
import {
  dropMongoFenceGuard,
  mongoDatabase,
  mongoFenceGuard,
  mongoLocks,
  pruneLocks,
  raiseLockFences,
} from '../../src/index.js';
import { lockWorld } from './lock-world.js';
import { type TestDatabase, testDatabase } from './server.js';

let shared: TestDatabase;
beforeAll(async () => {
  shared = await testDatabase();
  await raiseLockFences(shared.database);
  await shared.db.collection('quorate_lock').deleteMany();
});
afterAll(() => shared[Symbol.asyncDispose]());

lockConformance({
  name: 'locks on MongoDB',
  capabilities: leaseRowsCapabilities,
  runner: { describe, it },
  leaseMs: 1_500,
  backups: true,
  impossible: { restart: 'the server is shared' },
  setup: () => Promise.resolve(lockWorld(shared.url)),
});

async function fenceOf(locks: Locks, key: string): Promise<number> {
  await using lease = await locks.acquire(key);
  return lease.fence;
}

async function age(site: TestDatabase): Promise<void> {
  await site.db
    .collection('quorate_lock')
    .updateMany({ freeSinceMs: { $exists: true } }, { $inc: { freeSinceMs: -120_000 } });
}

test('pruning removes only keys that have long been free, and their fences keep rising', async () => {
  await using site = await testDatabase();
  await using locks = createLocks(mongoLocks(site.database));
  const before = await fenceOf(locks, '$old.key');
  await using held = await locks.acquire('held');
  await age(site);
  await fenceOf(locks, 'young');
  expect(await pruneLocks(site.database, { olderThanMs: 60_000, batchSize: 1 })).toBe(1);
  expect(await site.db.collection('quorate_lock').distinct('_id')).toEqual([0, held.key, 'young']);
  await using others = createLocks(mongoLocks(site.database));
  expect(await fenceOf(others, '$old.key')).toBeGreaterThan(before);
});

test('a first claim that stalls while others use and prune the key still gets a higher fence', async () => {
  await using site = await testDatabase();
  const slow = mongoDatabase(site.db);
  const [hasRead, goOn] = [deferred(), deferred()];
  const runIn = handleOf(slow).runIn.bind(slow);
  handleOf(slow).runIn = (async (...call: Parameters<Handle['runIn']>) => {
    const answer = await runIn(...call);
    if (Array.isArray(answer) && answer.length > 0) hasRead.resolve();
    if (Array.isArray(answer) && answer.length > 0) await goOn.promise;
    return answer;
  }) as Handle['runIn'];
  await using stalled = createLocks(mongoLocks(slow));
  await using locks = createLocks(mongoLocks(site.database));
  const late = fenceOf(stalled, 'key');
  await hasRead.promise;
  const before = await fenceOf(locks, 'key');
  await age(site);
  expect(await pruneLocks(site.database, { olderThanMs: 60_000 })).toBe(1);
  goOn.resolve();
  expect(await late).toBeGreaterThan(before);
});

test('a transaction whose snapshot is older than the write of a later holder is refused, even with the fence that it had before', async () => {
  const { database, db } = shared;
  const guarded = (fence: number): Promise<void> =>
    database.transaction((session) => mongoFenceGuard(database, session, 'account', fence));
  await guarded(1);
  let later: Promise<void> | undefined;
  const former = database.transaction(async (session) => {
    await db.collection('accounts').findOne({}, { session });
    await (later ??= guarded(2));
    await mongoFenceGuard(database, session, 'account', 1);
  });
  await expect(former).rejects.toBeInstanceOf(StaleFenceError);
  expect(await database.transaction((session) => dropMongoFenceGuard(database, session, 'account'))).toBe(
    true,
  );
  await guarded(1);
});
