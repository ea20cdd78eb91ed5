import { createLocks, LockClosedError } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import {
  countMessages,
  createBatchInbox,
  createInbox,
  createOutbox,
  createRelay,
  createScheduler,
  createSchedules,
  findMessages,
  findPublished,
  inboxSchema,
  listDead,
  NonRetryableError,
} from '@quorate/outbox';
import { outboxSpy } from '@quorate/outbox/testing';
import { migrate } from '@quorate/sql';
import { expect, it } from 'vitest';
import { virtualDatabase } from './fuzz/virtual-database.js';

const START_MS = Date.UTC(2027, 0);
const refusal = (option: string) => ({ code: 'INVALID_OPTION', option });

it('refuses a call with an unknown field in one message, and adds none even if the caller commits', async () => {
  using world = await virtualDatabase(START_MS);
  const { db, runtime } = world;
  const outbox = createOutbox({ runtime });
  const plain = { topic: 't', payload: 1, unset: undefined };
  const delayed = { ...plain, delayMS: 5_000 };
  await db.transaction(async (tx) => {
    await expect(outbox.publish(tx, [plain, delayed])).rejects.toThrow(
      /messages\[1\]\.delayMS must be left out.*did you mean delayMs\?.*onceForMs, id\.$/,
    );
    const withTx = { ...plain, tx };
    await expect(outbox.publish(tx, withTx)).rejects.toMatchObject(refusal('message.tx'));
    await expect(
      Reflect.apply(outbox.publish.bind(outbox), undefined, [tx, plain, { delayMs: 5_000 }]),
    ).rejects.toThrow('its options beside the payload');
  });
  expect(await findMessages(db)).toEqual([]);
  await db.transaction((tx) => Promise.all([plain].map(outbox.publish.bind(outbox, tx))));
  expect(await findMessages(db)).toHaveLength(1);
});

it('publishes a delivered, found, dead or kept message again as it is', async () => {
  using world = await virtualDatabase(START_MS);
  const { db, runtime } = world;
  const outbox = createOutbox({ runtime });
  const delivered: unknown[] = [];
  await using relay = createRelay({
    db,
    runtime,
    keepPublishedMs: 60_000,
    onError: () => undefined,
    publish: {
      t(message) {
        delivered.push(message);
        if (message.key === 'bad') throw new NonRetryableError('it is bad');
      },
    },
  });
  await db.transaction((tx) =>
    outbox.publish(tx, [
      { topic: 't', key: 'good', payload: 1 },
      { topic: 't', key: 'bad', payload: 2 },
    ]),
  );
  await relay.start();
  await runtime.advance(1_000);
  const lists = [delivered, await findMessages(db), await listDead(db), await findPublished(db)];
  expect(lists.map(({ length }) => length)).toEqual([2, 1, 1, 1]);
  expect(await db.transaction((tx) => outbox.publish(tx, lists.flat() as never))).toHaveLength(5);
});

it('takes a message or a count as the filter of findMessages', async () => {
  using world = await virtualDatabase(START_MS);
  const { db, runtime } = world;
  const messages = ['a', 'b'].map((topic) => ({ topic, payload: 1 }));
  await db.transaction((tx) => createOutbox({ runtime }).publish(tx, messages));
  const filters = [...(await findMessages(db)), ...(await countMessages(db))];
  expect(filters).toHaveLength(4);
  for (const filter of filters) expect(await findMessages(db, filter)).toMatchObject([{ id: filter.id }]);
  await expect(findMessages(db, { payload: 1 } as never)).rejects.toMatchObject(
    refusal('findMessages.payload'),
  );
});

it('the transaction of an inbox takes a lease for its signal, and refuses an unknown option', async () => {
  using world = await virtualDatabase(START_MS);
  const { db } = world;
  await migrate(db, inboxSchema);
  const [inbox, batches] = [createInbox({ consumer: 'mailer' }), createBatchInbox({ consumer: 'mailer' })];
  for (const run of [
    (options) => inbox.transaction(db, 'one', () => undefined, options),
    (options) => batches.transaction(db, ['two'], () => undefined, options),
  ]) {
    await expect(run({ isolationLevel: 'serializable' })).rejects.toThrow('Inbox.transaction.isolationLevel');
    await using locks = createLocks(memoryBackend());
    const lease = await locks.acquire('a');
    await run(lease);
    await locks.close({ drainMs: 0 });
    await expect(run(lease)).rejects.toThrow(LockClosedError);
  }
});

it('rejects a close with an unknown option, and closes nothing', async () => {
  using world = await virtualDatabase(START_MS);
  const { db, runtime } = world;
  await using relay = createRelay({ db, runtime, publish: { t: () => undefined } });
  await using scheduler = createScheduler({ db, runtime, jobs: {} });
  await using schedules = createSchedules({ db, runtime, outbox: createOutbox({ runtime }) });
  const mistyped = { drainMS: 0 } as object;
  await expect(relay.close(mistyped)).rejects.toMatchObject(refusal('Relay.close.drainMS'));
  await expect(scheduler.close(mistyped)).rejects.toMatchObject(refusal('Scheduler.close.drainMS'));
  await expect(schedules.close(mistyped)).rejects.toMatchObject(refusal('Schedules.close.drainMS'));
  expect(relay.status().state).toBe('new');
});

it('rejects a wait of the spy with an unknown option', async () => {
  await expect(outboxSpy().published('t', undefined, { timeout: 1 } as never)).rejects.toThrow(
    'did you mean timeoutMs?',
  );
});
