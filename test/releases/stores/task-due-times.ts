// A task that has returned from a delay, and stands in the line of its key behind one that began later.
import assert from 'node:assert/strict';
import { DATABASES, HOUR_MS, type Store } from '../store.js';
import { openLimitedQueue } from './task-lines.js';

export const taskDueTimeStores: Store[] = DATABASES.map((kind) => ({
  name: `task-due-times-${kind}`,
  since: 9,
  serverTimes: true,
  async write(site) {
    const { sleep, systemRuntime } = await import('@quorate/runtime');
    const { coordinator, tasks } = await openLimitedQueue(site, kind, 1);
    await tasks.begin({ id: 'delayed', input: 'delayed', delayMs: HOUR_MS });
    await tasks.beginMany(['first', 'second'].map((id) => ({ id, input: id })));
    await coordinator.drain();
    await sleep(systemRuntime, 200);
    await coordinator.retry('delayed');
    await coordinator.drain();
  },
  async read(site) {
    const { ran, coordinator, tasks } = await openLimitedQueue(site, kind, 2);
    assert.equal(await tasks.count({ waitsFor: 'limit' }), 2);
    await coordinator.drain();
    assert.deepEqual(ran, ['second']);
  },
}));
