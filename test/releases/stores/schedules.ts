// Schedules that were set at run time: one with an event, which was paused with a tick due and then changed, and one with a saga.
import assert from 'node:assert/strict';
import { sleep } from '@quorate/runtime';
import type { Site } from '../site.js';
import { type Database, DATABASES, HOUR_MS, ORDER, type Store } from '../store.js';

const CENTURY_MS = 100 * 365 * 24 * HOUR_MS;
const INPUT = { ...ORDER, at: new Date(5), total: 7n };
const event = { topic: 't', key: 'k', payload: ORDER, headers: { tenant: 'a' } };

async function open(site: Site, kind: Database) {
  const { defineSaga, quorate } = await import('quorate');
  const { memoryBackend } = await import('@quorate/distributed-lock/memory');
  const bill = defineSaga('bill', (_s, input: unknown) => Promise.resolve(input));
  const arrived: unknown[] = [];
  const { inboxSchema, outboxSchema } = await import('@quorate/outbox');
  const { barrierSchema, tccSagaSchema } = await import('@quorate/tcc-saga');
  const { lockSchema } = await import('@quorate/distributed-lock/postgres');
  const sets = [
    outboxSchema,
    inboxSchema,
    tccSagaSchema,
    barrierSchema,
    ...(kind === 'sqlite' ? [] : [lockSchema]),
  ];
  const db = await (kind === 'mongodb' ? site.mongoDatabase() : site.database(kind, ...sets));
  const q = await quorate({
    db: db as Exclude<typeof db, { dialect: 'mongodb' }>,
    migrate: kind === 'mongodb',
    start: false,
    retention: false,
    lockBackend: memoryBackend(),
    schedules: true,
    sagas: [bill],
    events: {
      t: ({ id, topic, key, payload, headers }) => arrived.push({ id, topic, key, payload, headers }),
    },
  });
  site.atEnd(() => q.close());
  return { q, bill, arrived };
}

const schedules = (kind: Database): Store<{ readonly dueAt: readonly number[] }> => ({
  name: `schedules-${kind}`,
  since: 5,
  async write(site) {
    const { q, bill } = await open(site, kind);
    const setBoth = async (everyMs: number): Promise<void> => {
      await q.schedules.set('event', { everyMs, missed: 'all', event });
      await q.schedules.set('saga', { everyMs, missed: 'all', saga: bill, input: INPUT });
    };
    await setBoth(1_000);
    const dueAt = (await q.schedules.list()).map(({ nextTickAt }) => nextTickAt);
    await sleep(site.runtime, 1_100);
    await q.schedules.pause('event');
    await setBoth(CENTURY_MS);
    return { dueAt };
  },
  async read(site, { dueAt }) {
    const { q, arrived } = await open(site, kind);
    const [eventAt = '', sagaAt = ''] = dueAt.map((time) => new Date(time).toISOString());
    await q.drain();
    const outcome = await q.coordinator.wait(`saga@${sagaAt}`);
    assert.deepEqual(['result' in outcome && outcome.result, arrived.length], [INPUT, 0]);
    await q.schedules.resume('event');
    await q.drain();
    assert.deepEqual(arrived[0], { ...event, id: `event@${eventAt}` });
    assert.deepEqual(
      (await q.schedules.list()).map(({ nextTickAt }) => nextTickAt),
      [CENTURY_MS, CENTURY_MS],
    );
  },
});

export const scheduleStores: Store[] = DATABASES.map(schedules);
