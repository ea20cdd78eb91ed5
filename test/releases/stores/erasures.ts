// An erased task, a topic whose due events can be removed, and a schedule that knows its last tick.
import assert from 'node:assert/strict';
import { sleep } from '@quorate/runtime';
import type { Site } from '../site.js';
import type { Store } from '../store.js';

async function open(site: Site) {
  const { defineTask, quorate } = await import('quorate');
  const { memoryBackend } = await import('@quorate/distributed-lock/memory');
  const { inboxSchema, outboxSchema } = await import('@quorate/outbox');
  const { barrierSchema, tccSagaSchema } = await import('@quorate/tcc-saga');
  const welcome = defineTask('welcome', (address: string) => address);
  const report = defineTask('report', () => undefined);
  const q = await quorate({
    db: await site.database('sqlite', outboxSchema, inboxSchema, tccSagaSchema, barrierSchema),
    migrate: false,
    start: false,
    retention: false,
    lockBackend: memoryBackend(),
    schedules: true,
    tasks: [welcome, report],
  });
  site.atEnd(() => q.close());
  const tick = async (): Promise<void> => {
    await sleep(site.runtime, 1_100);
    await q.drain();
  };
  return { q, report, tick, welcomes: q.task(welcome) };
}

export const erasureStore: Store = {
  name: 'erasures-sqlite',
  since: 6,
  async write(site) {
    const { q, report, tick, welcomes } = await open(site);
    await welcomes.begin({ id: 'ann', input: 'ann@example.com' });
    await q.task(report).pause();
    await q.schedules.set('report', { everyMs: 1_000, overlap: 'skip', saga: report, input: null });
    await tick();
    await q.erase({ key: 'ann' });
    await q.topics.allowRemoval('reminder');
    await q.db.transaction((tx) => q.outbox.publish(tx, { id: 'due', topic: 'reminder', payload: null }));
  },
  async read(site) {
    const { q, tick, welcomes } = await open(site);
    await assert.rejects(welcomes.result('ann'), { code: 'SAGA_ERASED' });
    assert.equal((await welcomes.begin({ id: 'ann', input: 'again' })).created, false);
    assert.deepEqual(await q.topics.paused(), []);
    assert.equal(await q.topics.remove('reminder', 'due'), 'removed');
    await tick();
    assert.equal((await q.coordinator.list({ definition: 'report' })).length, 1);
  },
};
