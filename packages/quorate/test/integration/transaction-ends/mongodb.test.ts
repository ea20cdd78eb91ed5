// @tier slow
import { deferred } from '@quorate/runtime';
import { freshDatabase } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { dropMongoFenceGuard, mongoBarrier, mongoDatabase, mongoFenceGuard } from 'quorate/mongodb';
import { createSessionInbox } from 'quorate/outbox';
import { afterAll, expect, test } from 'vitest';
import { type Call, callsOn, named } from './calls.js';

const database = await freshDatabase('mongodb');
const client = await new MongoClient(database.url, { monitorCommands: true }).connect();
const db = mongoDatabase(client.db(), { timeoutMs: 50_000 });
const { q, calls: common } = await callsOn(db as never);
afterAll(async () => {
  await q.close();
  await client.close();
  await database.drop();
});

const calls: Record<string, Call> = {
  ...common,
  'inbox.once': {
    run: (tx, id) => createSessionInbox({ db, consumer: 'billing' }).once(tx as never, id, () => 1),
  },
  barrier: { run: (tx, gid) => mongoBarrier(db, tx as never, { gid, branch: 'pay', op: 'try' }, () => 1) },
  fenceGuard: { run: (tx, id) => mongoFenceGuard(db, tx as never, id, 1) },
  dropFenceGuard: {
    given: (id) => db.transaction((tx) => mongoFenceGuard(db, tx, id, 1)),
    run: (tx, id) => dropMongoFenceGuard(db, tx as never, id),
  },
};

async function documents(): Promise<unknown> {
  const collections = await client.db().collections();
  const all = await Promise.all(
    collections.map(async (one) => [one.collectionName, await one.find().toArray()] as const),
  );
  return Object.fromEntries(all.filter(([, found]) => found.length > 0));
}

test.each(Object.entries(calls))(
  '%s leaves nothing after a rollback before any of its statements',
  async (id, call) => {
    await call.given?.(id);
    const before = await documents();
    for (let statements = 0, answered = 0; answered >= statements - 1; statements++) {
      await using session = client.startSession();
      const reached = deferred();
      const count = () => {
        if (++answered === statements) reached.resolve();
      };
      answered = 0;
      session.startTransaction();
      await client.db().collection('stock').findOne({}, { session });
      client.on('commandSucceeded', count);
      const ended = Promise.allSettled([call.run(session as never, id)]);
      if (statements > 0) await Promise.race([reached.promise, ended]);
      client.off('commandSucceeded', count);
      await session.abortTransaction();
      await ended;
    }
    expect(await documents()).toEqual(before);
    await db.transaction((tx) => call.run(tx as never, id));
    expect(await documents()).not.toEqual(before);
  },
);

test.each(['saga begin', 'task begin once', 'task beginMany'])(
  '%s does not join the next transaction of its session',
  async (name) => {
    const before = await documents();
    await using session = client.startSession();
    session.startTransaction();
    const begun = named(calls, name).run(session as never, 'overtaken');
    await session.abortTransaction();
    session.startTransaction();
    await expect(begun).rejects.toThrow('NOT_IN_TRANSACTION');
    await session.commitTransaction();
    expect(await documents()).toEqual(before);
  },
);
