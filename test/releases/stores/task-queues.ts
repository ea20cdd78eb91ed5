// A paused queue with tasks of each priority, a task that has failed, and one whose id was used twice.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { type Database, DATABASES, ORDER, type Store } from '../store.js';

async function open(site: Site, kind: Database, isBroken: boolean) {
  const { BranchRefused, createCoordinator, defineTask, taskClient, tccSagaSchema } =
    await import('@quorate/tcc-saga');
  const runs: string[] = [];
  const run = (input: unknown, { id }: { id: string }): unknown => {
    if (isBroken && id === 'failed') throw new BranchRefused('no template');
    runs.push(id);
    return input;
  };
  const task = defineTask('mail', run, { localConcurrency: 1 });
  const coordinator =
    kind === 'mongodb'
      ? createCoordinator({ db: await site.mongoDatabase(), definitions: [task] })
      : createCoordinator({ db: await site.database(kind, tccSagaSchema), definitions: [task] });
  site.atEnd(() => coordinator.close());
  return { coordinator, runs, tasks: taskClient(coordinator, task) };
}

export const taskQueueStores: Store[] = DATABASES.map((kind) => ({
  name: `task-queues-${kind}`,
  since: 6,
  serverTimes: true,
  async write(site) {
    const { coordinator, tasks } = await open(site, kind, true);
    await tasks.beginMany([
      { id: 'failed', input: ORDER, priority: 'high' },
      { id: 'low', input: 'earlier' },
    ]);
    await coordinator.drain();
    await tasks.pause();
    await tasks.begin({ id: 'low', input: 'later', priority: 'low', onceForMs: 0 });
    await tasks.begin({ id: 'normal', input: null });
  },
  async read(site) {
    const { coordinator, runs, tasks } = await open(site, kind, false);
    assert.equal((await coordinator.status('failed'))?.taskStatus, 'failed');
    assert.equal(await tasks.retry('failed'), 'retried');
    await coordinator.drain();
    assert.equal(runs.length, 0);
    await tasks.resume();
    await coordinator.drain();
    assert.deepEqual(runs, ['failed', 'normal', 'low']);
    assert.deepEqual([await tasks.result('failed'), await tasks.result('low')], [ORDER, 'later']);
  },
}));
