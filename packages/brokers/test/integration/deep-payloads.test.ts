import { createBrokerLink, memoryBroker } from '@quorate/brokers';
import { inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { NEVER } from './broker-messages.js';

const DEEP = '['.repeat(50_000) + ']'.repeat(50_000);

async function openLink(broker) {
  const database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => {});
  onTestFinished(async () => {
    await pool.end();
    await database.drop();
  });
  const db = pgDatabase(pool);
  for (const set of [outboxSchema, inboxSchema]) await migrate(db, set);
  const got: unknown[] = [];
  const subscribes = { price: (_, { payload }) => got.push(payload) };
  const link = createBrokerLink({ db, service: 'stock', broker, subscribes, onError: () => {} });
  return { db, link, got };
}

it('a message that is too deep for PostgreSQL becomes a dead letter, and others arrive', async () => {
  await using broker = memoryBroker();
  const { db, link, got } = await openLink(broker);
  await using relay = link.createRelay();
  await relay.start();
  const event = { specversion: '1.0', id: '1', source: '/erp', type: 'price', data_base64: btoa(DEEP) };
  const common = { topic: 'price', key: 'k', headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
  await broker.publish(
    [
      { ...common, id: '1', payload: { ...event, subject: 'k' } },
      { ...common, id: '2', key: 'other', payload: 'next' },
    ],
    NEVER,
  );
  await expect.poll(() => got).toEqual(['next']);
  await expect
    .poll(async () => (await db.query('select payload::text from outbox_dead')).rows)
    .toEqual([{ payload: expect.stringContaining(event.data_base64) }]);
});
