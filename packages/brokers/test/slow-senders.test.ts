import { createBrokerLink, memoryBroker } from '@quorate/brokers';
import { inboxSchema, outboxSchema } from '@quorate/outbox';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { expect, it } from 'vitest';

it('blames no handler while the broker holds a publish back for a minute', async () => {
  const runtime = createVirtualRuntime();
  const db = sqliteDatabase(new Database(':memory:'));
  for (const set of [outboxSchema, inboxSchema]) await migrate(db, set);
  await using real = memoryBroker();
  await real.declare(['price'], 'stock');
  const alarm = deferred();
  const broker: typeof real = {
    ...real,
    publish: (...args) => alarm.promise.then(() => real.publish(...args)),
  };
  const errors: string[] = [];
  const onError = ({ message }: Error) => void errors.push(message);
  const link = createBrokerLink({ db, service: 'orders', broker, publishes: ['price'], runtime, onError });
  const relay = link.createRelay({ publishTimeoutMs: 1_000 });
  await relay.start();
  await db.transaction((tx) => link.createOutbox().publish(tx, { topic: 'price', payload: 1 }));

  for (let seconds = 0; seconds < 65; seconds++) await runtime.advance(1_000);
  alarm.resolve();
  await Promise.all([relay.close(), runtime.advance(10_000)]);
  expect(errors[0]).toContain('sending "price@broker" did not finish');
  expect(errors.join()).toContain('events wait for the broker');
  expect(errors.join()).not.toMatch(/handler/i);
});
