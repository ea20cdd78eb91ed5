// Subscribers and handlers that have a slot, and wait for a connection.
import { createBrokerLink, memoryBroker } from '@quorate/brokers';
import { createInbox, createOutbox, createRelay, inboxSchema } from '@quorate/outbox';
import { sleep } from '@quorate/runtime';
import { createDatabase, migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished, vi } from 'vitest';
import { virtualDatabase } from '../../outbox/test/fuzz/virtual-database.js';
import { message, NEVER } from './integration/broker-messages.js';

/** The inbox has a database of its own, behind a pool of one connection. So the relay's statements get past it, as on a server. */
async function stage() {
  const world = await virtualDatabase(Date.UTC(2027, 0, 1));
  onTestFinished(() => world[Symbol.dispose]());
  const { runtime, db } = world;
  const single = sqliteDatabase(new Database(':memory:'), { runtime });
  for (const one of [db, single]) await migrate(one, inboxSchema);
  const driver = { ...single.driver, single: false, pool: { client: {}, size: () => 1 } };
  const pool = createDatabase(driver, { runtime });
  const [errors, begun, ended] = [[], [], []];
  const onError = (error) => errors.push(error);
  const broker = memoryBroker({ runtime, onError });
  const marks = createInbox({ consumer: 'stock' });
  const inbox = { ...marks, transaction: (_, ...rest) => marks.transaction(pool, ...rest) };
  const taking =
    (ms) =>
    async (_, { payload }) => {
      begun.push(payload);
      await sleep(runtime, ms);
      ended.push(payload);
    };
  return {
    ...{ runtime, db, inbox, errors, begun, ended, taking },
    rows: async () => (await db.query('select attempts from outbox_message')).rows,
    publish: (topic, payload) => broker.publish([message(topic, `k${payload}`, payload)], NEVER),
    start: async (subscribes) => {
      const options = { db, broker, runtime, onError, service: 'stock', subscribes, inbox: () => inbox };
      const relay = createBrokerLink(options).createRelay({ runtime, onError });
      await Promise.all([relay.start(), runtime.advance(100)]);
      return relay;
    },
  };
}

it('a closing relay begins no subscriber that waits for a connection, and that costs no attempt', async () => {
  const { runtime, start, publish, taking, rows, begun, ended, errors } = await stage();
  const relay = await start({ t: { handle: taking(4_000), maxAttempts: 1 } });
  for (const payload of [1, 2, 3]) await publish('t', payload);
  await runtime.advance(1_000);
  expect([begun.length, relay.status().inFlight]).toEqual([1, 3]);
  await Promise.all([relay.close(), runtime.advance(7_000)]);
  expect([begun.length, ended.length, errors]).toEqual([1, 1, []]);
  expect(await rows()).toEqual([{ attempts: 0 }, { attempts: 0 }]);

  await start({ t: taking(1) });
  await runtime.advance(2_000);
  expect([ended.toSorted(), await rows()]).toEqual([[1, 2, 3], []]);
});

it('a handler that has begun keeps its time to drain while its own inbox waits', async () => {
  const { runtime, db, inbox, taking, rows, ended } = await stage();
  const messages = [1, 2].map((payload) => ({ topic: 't', payload }));
  await db.transaction((tx) => createOutbox({ runtime }).publish(tx, messages));
  const t = (one, signal) => inbox.transaction(db, one, (tx) => taking(2_000)(tx, one), { signal });
  const relay = createRelay({ db, runtime, publish: { t } });
  await relay.start();
  await runtime.advance(1_000);
  await Promise.all([relay.close(), runtime.advance(7_000)]);
  expect([ended.toSorted(), await rows()]).toEqual([[1, 2], []]);
});

it.each([
  ['a pool that timed out', new Error('timeout exceeded when trying to connect'), []],
  ['a full PostgreSQL', Object.assign(new Error('too many clients'), { code: '53300' }), [{ attempts: 0 }]],
  ['a full MySQL', Object.assign(new Error('Too many connections'), { errno: 1040 }), [{ attempts: 0 }]],
])(
  "a handler's own query that meets %s uses an attempt only if the server is not full",
  async (_, failure, left) => {
    const { runtime, db, rows } = await stage();
    await db.transaction((tx) => createOutbox({ runtime }).publish(tx, { topic: 't', payload: 1 }));
    const t = vi.fn(() => Promise.reject(failure));
    const relay = createRelay({ db, runtime, publish: { t }, maxAttempts: 1, onError: () => undefined });
    await relay.start();
    await runtime.advance(5_000);
    await Promise.all([relay.close(), runtime.advance(7_000)]);
    expect([t.mock.calls.length > 0, await rows()]).toEqual([true, left]);
  },
);

it('a subscriber that gets no connection shows in the health, and loses no attempt', async () => {
  const { runtime, start, publish, taking, ended } = await stage();
  const relay = await start({
    slow: { handle: taking(100_000), timeoutMs: 200_000 },
    quick: { handle: taking(1), maxAttempts: 1 },
  });
  await publish('slow', 1);
  await runtime.advance(1_000);
  await publish('quick', 2);
  for (const ms of [31_000, 30_000, 30_000]) {
    await runtime.advance(ms);
    expect(relay.health()).toMatchObject({ status: 'degraded', lastError: { code: 'DEADLINE_EXCEEDED' } });
  }
  await runtime.advance(15_000);
  expect([ended, relay.health().status]).toEqual([[1, 2], 'working']);
});
