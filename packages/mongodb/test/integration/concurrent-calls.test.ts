// @tier slow
import { createOutbox, findMessages } from '@quorate/outbox';
import { deferred } from '@quorate/runtime';
import type { ClientSession } from 'mongodb';
import { afterAll, expect, test } from 'vitest';
import { numbers } from './event-support.js';
import { testDatabase } from './server.js';

const site = await testDatabase();
afterAll(() => site[Symbol.asyncDispose]());
const { client, database: db } = site;
const outbox = createOutbox({ db });
await outbox.status(db);
const orders = await site.db.createCollection('orders');
const payloadsOf = async (topic: string) =>
  (await findMessages(db, { topic })).map(({ payload }) => payload).sort();

test.for(['ours', 'theirs'])(
  'publishes side by side begin a transaction of %s, and commit once',
  async (topic) => {
    const work = (session: ClientSession) =>
      Promise.all(
        numbers(3).map((payload) => outbox.publish(session, { topic, key: `k${payload}`, payload })),
      );
    await Promise.all(
      numbers(3).map(() =>
        topic === 'ours' ? db.transaction(work) : client.withSession((s) => s.withTransaction(work)),
      ),
    );
    expect(await payloadsOf(topic)).toEqual([0, 0, 0, 1, 1, 1, 2, 2, 2]);
  },
);

test("a publish beside the user's own first statement commits with it", async () => {
  for (const payload of numbers(5))
    await db.transaction((session) =>
      Promise.all([orders.insertOne({}, { session }), outbox.publish(session, { topic: 'beside', payload })]),
    );
  expect([await orders.countDocuments(), await payloadsOf('beside')]).toEqual([5, numbers(5)]);
});

test('a publish that a rollback overtakes is not sent outside the transaction', async () => {
  await using session = client.startSession();
  session.startTransaction();
  client.once('connectionCheckOutStarted', () => void session.abortTransaction());
  await expect(outbox.publish(session, { topic: 'overtaken', payload: 1 })).rejects.toThrow(
    'NOT_IN_TRANSACTION',
  );
  expect(await payloadsOf('overtaken')).toEqual([]);
});

test('a publish with a slow schema does not join the next attempt', async () => {
  const checked = deferred<{ value: number }>();
  const late = { '~standard': { version: 1, vendor: 'test', validate: () => checked.promise } } as const;
  await using session = client.startSession();
  session.startTransaction();
  const publishing = createOutbox<{ late: number }>({ db, schemas: { late } }).publish(session, {
    topic: 'late',
    payload: 1,
  });
  await session.abortTransaction();
  session.startTransaction();
  checked.resolve({ value: 1 });
  await expect(publishing).rejects.toThrow('NOT_IN_TRANSACTION');
  await session.commitTransaction();
  expect(await payloadsOf('late')).toEqual([]);
});
