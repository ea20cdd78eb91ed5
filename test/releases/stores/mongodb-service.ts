// All that `quorate()` keeps in MongoDB: messages in each state, a mark, a job, a lock and a saga that waits.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { HOUR_MS, ORDER, type Store } from '../store.js';

interface Note {
  readonly fence: number;
}

const ID = '0123456789abcdef01234567';

async function open(site: Site, handle: (payload: unknown) => void) {
  const [{ defineSaga, quorate }, { mongoDatabase }, { ObjectId }] = await Promise.all([
    import('quorate'),
    import('@quorate/mongodb'),
    import('mongodb'),
  ]);
  const value = { ...ORDER, id: new ObjectId(ID), at: new Date(5) };
  const steps: string[] = [];
  const order = defineSaga('order', async (s) => {
    const reserved = await s.step('reserve', { run: () => steps.push('reserve') && value });
    await s.waitFor('paid');
    return reserved;
  });
  const q = await quorate({
    db: mongoDatabase(await site.mongo(), { timeoutMs: 60_000 }),
    start: false,
    retention: false,
    onError: () => undefined,
    sagas: [order],
    events: {
      t: ({ payload }) => {
        handle(payload);
      },
    },
    jobs: { report: { everyMs: 100 * 365 * 24 * HOUR_MS, run: () => undefined } },
  });
  site.atEnd(() => q.close());
  return { q, order, value, steps };
}

export const mongoServiceStore: Store<Note> = {
  name: 'mongodb-service',
  since: 4,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { NonRetryableError } = await import('quorate');
    const { q, order, value } = await open(site, () => {
      throw new NonRetryableError('no');
    });
    await q.db.transaction((tx) =>
      q.outbox.publish(tx, [
        { id: 'dead', topic: 't', key: 'k', payload: value },
        { topic: 't', key: 'k', payload: 'behind' },
        { topic: 't', payload: 'later', deliverAt: Date.UTC(2100, 0) },
      ]),
    );
    await q.inbox('mail').transaction(q.db, 'seen', () => value);
    await q.coordinator.begin(order, { id: 'waits', input: null });
    await q.jobs.runNow('report');
    await q.drain();
    await q.topics.pause('other');
    return { fence: await q.locks.using('vault', (_signal, { fence }) => fence) };
  },
  async read(site, { fence }) {
    const { redrive } = await import('@quorate/outbox-and-event-sync');
    const arrived: unknown[] = [];
    const { q, value, steps } = await open(site, (payload) => arrived.push(payload));
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 't', key: 'k', payload: 'new' }));
    await q.drain();
    assert.equal(arrived.length, 0);
    assert.equal(await redrive(q.db, ['dead']), 1);
    await q.coordinator.signal('waits', 'paid', null);
    await q.drain();
    assert.deepEqual(arrived, [value, 'behind', 'new']);
    assert.equal((await q.outbox.status(q.db)).scheduled, 1);
    assert.deepEqual(await q.inbox('mail').transaction(q.db, 'seen', () => 0), {
      outcome: 'duplicate',
      result: value,
    });
    const outcome = await q.coordinator.wait('waits');
    assert.deepEqual(
      [outcome.status, 'result' in outcome && outcome.result, steps],
      ['completed', value, []],
    );
    assert.deepEqual([await q.topics.paused(), (await q.jobs.runs('report')).length], [['other'], 1]);
    assert.ok((await q.locks.using('vault', (_signal, lease) => lease.fence)) > fence, 'fences rise');
  },
};
