// Tasks that were set aside, because the rate limit of their key is used up.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { type Database, DATABASES, HOUR_MS, type Store } from '../store.js';

export async function openLimitedQueue(site: Site, kind: Database, limit: number) {
  const { createCoordinator, defineTask, taskClient, tccSagaSchema } = await import('@quorate/tcc-saga');
  const ran: string[] = [];
  const task = defineTask('mail', (input: string) => void ran.push(input), {
    rateLimit: { limit, perMs: HOUR_MS, key: () => 'tenant' },
  });
  const coordinator =
    kind === 'mongodb'
      ? createCoordinator({ db: await site.mongoDatabase(), definitions: [task] })
      : createCoordinator({ db: await site.database(kind, tccSagaSchema), definitions: [task] });
  site.atEnd(() => coordinator.close());
  return { ran, coordinator, tasks: taskClient(coordinator, task) };
}

export const taskLineStores: Store[] = DATABASES.map((kind) => ({
  name: `task-lines-${kind}`,
  since: 8,
  serverTimes: true,
  async write(site) {
    const { coordinator, tasks } = await openLimitedQueue(site, kind, 1);
    await tasks.beginMany(['first', 'second', 'third'].map((id) => ({ id, input: id })));
    await coordinator.drain();
    await tasks.begin({ id: 'urgent', input: 'urgent', priority: 'high' });
    await coordinator.drain();
  },
  async read(site) {
    const { ran, coordinator, tasks } = await openLimitedQueue(site, kind, 4);
    assert.deepEqual(
      (await tasks.list()).map(({ waitsFor }) => waitsFor),
      [undefined, 'limit', 'limit', 'limit'],
    );
    await coordinator.drain();
    assert.deepEqual(ran, ['urgent', 'second', 'third']);
  },
}));
