import { sqlDecisions, decisionSchema } from '@quorate/atomic-commit';
import { openConfig } from '@quorate/config-and-naming';
import { memoryBackend as memoryConfig } from '@quorate/config-and-naming/memory';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createInspector } from '@quorate/inspector';
import { trialPanel } from '@quorate/inspector/config';
import { groupPanel } from '@quorate/inspector/groups';
import { lockPanel } from '@quorate/inspector/locks';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { transactionPanel } from '@quorate/inspector/transactions';
import { memoryBroker } from '@quorate/brokers';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { BranchRefused, createCoordinator, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, vi } from 'vitest';
import { z } from 'zod';

const onError = () => undefined;

/** A shop on PostgreSQL in which one thing of each kind has gone wrong. `note` is in the input and payloads of order-1041. */
export async function startIncident(token: string, note: string) {
  const fresh = await freshDatabase('postgres', { twoPhase: true });
  const pool = new pg.Pool({ connectionString: fresh.url }).on('error', onError);
  const db = pgDatabase(pool);
  for (const set of [tccSagaSchema, outboxSchema, decisionSchema]) await migrate(db, set);
  const down = new Set(['warehouse', 'tax']);
  const outbox = createOutbox();

  const checkout = saga<{ order: string; total: number; lines: object[]; note: string }>('checkout')
    .step('reserve', {
      run: () => ({ shelf: 'B-12', until: new Date(0) }),
      compensate({ input }) {
        if (down.has('warehouse')) throw new Error(`the warehouse answers 500 for ${input.order}`);
      },
      retry: { minMs: 5, maxMs: 10, compensationAttempts: 3 },
    })
    .step('pay', {
      run: ({ input }) => (input.total > 500 ? Promise.reject(new BranchRefused('card limit')) : 'paid'),
      compensate: 'none',
    })
    .step('ship', { run: () => 'shipped', compensate: 'none' });
  const coordinator = createCoordinator({ db, definitions: [checkout], pollMs: 100, onError });
  for (const [n, total] of [
    [1041, 900],
    [1042, 700],
    [10_410, 20],
  ] as const) {
    const order = `order-${n}`;
    const input = { order, total, lines: [{ sku: 'kettle', quantity: 2 }], note: n === 1041 ? note : '' };
    await coordinator.begin(checkout, { id: `checkout-${n}`, dedupeKey: order, input });
    await db.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 'order.placed', key: order, payload: input });
      if (total > 500) await outbox.publish(tx, { topic: 'mail.due', payload: { order } });
    });
  }
  coordinator.start();

  const broker = memoryBroker({ onError });
  const taxed: string[] = [];
  await broker.subscribe(
    ['order.placed'],
    'tax',
    ({ key }) =>
      down.has('tax') && key === 'order-1041'
        ? Promise.reject(new Error('no rate for Jersey'))
        : taxed.push(key),
    { retry: { attempts: 1 } },
  );
  await broker.declare(['order.placed'], 'reports');
  const relay = createRelay({
    db,
    publish: {
      'order.placed': (message, signal) => broker.publish([message], signal).then(() => undefined),
      'mail.due': () => Promise.reject(new Error('the mail server refused it')),
    },
    maxAttempts: 1,
    keepPublishedMs: 3_600_000,
    onError,
  });
  await relay.start();

  const transaction = `quorate/shop/${fresh.name.replaceAll(/[^a-z0-9]/g, '').slice(-16)}-1`;
  await pool.query('create table ledger (n int)');
  await pool.query(`begin; insert into ledger values (1); prepare transaction '${transaction}/bank'`);
  await sqlDecisions(db).decide({ id: transaction, receipts: {} }, 'commit');

  const config = await openConfig({
    backend: memoryConfig(),
    namespace: 'shop',
    schemas: { limit: z.number().default(1) },
  });
  await config.publish({ limit: 5 }, { to: { share: 0.1 } });
  const locks = createLocks(memoryBackend(), { leaseMs: 600_000 });
  await locks.acquire('nightly/report');

  await vi.waitFor(
    async () => {
      expect(await coordinator.list({ statuses: ['stuck', 'completed'] })).toHaveLength(3);
      expect(await outbox.status(db)).toMatchObject({ dead: 2, pending: 0 });
      expect(await broker.group('tax').listDead()).toHaveLength(1);
    },
    { timeout: 120_000 },
  );
  const groups = ['tax', 'reports'].map((name) => ({ name, topics: ['order.placed'] }));
  const inspector = createInspector({
    token,
    panels: [
      sagaPanel(coordinator),
      outboxPanel(db),
      groupPanel(broker, { groups }),
      lockPanel(locks, { keys: ['nightly/report'] }),
      transactionPanel([db], { afterMs: 0 }),
      trialPanel({ shop: config }),
    ],
    parts: { Coordinator: coordinator, Relay: relay },
    rights: [
      'sagas.retry',
      'sagas.skip',
      'sagas.force-end',
      'outbox.retry',
      'outbox.skip',
      'consumers.redrive',
      'transactions.finish',
      'config.trials',
    ],
  });
  return {
    address: await inspector.listen(0),
    down,
    taxed,
    pool,
    config,
    coordinator,
    relay,
    async close() {
      await Promise.all(
        [inspector, coordinator, relay, config, locks].map((one) => one.close({ drainMs: 0 })),
      );
      await broker.close();
      await pool.query(`rollback prepared '${transaction}/bank'`).catch(onError);
      await pool.end();
      await fresh.drop();
    },
  };
}
