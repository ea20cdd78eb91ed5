// A cancelled task whose hook has not run, a task with attempts of its own, and one that a newer input is to follow.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { type Database, DATABASES, type Store } from '../store.js';

async function open(site: Site, kind: Database, run: (input: string) => Promise<unknown>) {
  const { createCoordinator, defineTask, taskClient, tccSagaSchema } = await import('@quorate/tcc-saga');
  const hooks: string[] = [];
  const task = defineTask('index', run, {
    onCompensated: (_, { id, input }) => hooks.push(`${id} ${input}`),
  });
  const options = { definitions: [task], onError: () => undefined };
  const coordinator =
    kind === 'mongodb'
      ? createCoordinator({ db: await site.mongoDatabase(), ...options })
      : createCoordinator({ db: await site.database(kind, tccSagaSchema), ...options });
  site.atEnd(() => coordinator.close());
  return { coordinator, hooks, tasks: taskClient(coordinator, task) };
}

export const taskChangeStores: Store[] = DATABASES.map((kind) => ({
  name: `task-changes-${kind}`,
  since: 7,
  serverTimes: true,
  async write(site) {
    const started = Promise.withResolvers<undefined>();
    const hang = (): Promise<never> => new Promise(() => started.resolve());
    const [worker, { tasks }] = [await open(site, kind, hang), await open(site, kind, hang)];
    await tasks.begin({ id: 'followed', input: 'old' });
    await Promise.all([worker.coordinator.start(), started.promise]);
    await tasks.begin({ id: 'followed', input: 'newest', replace: true, maxAttempts: 1 });
    await worker.coordinator.close({ drainMs: 0 });
    await tasks.begin({ id: 'moved', input: 'cancelled' });
    await tasks.cancel('moved');
    await tasks.begin({ id: 'moved', input: 'again', onceForMs: 0, maxAttempts: 1 });
  },
  async read(site) {
    const { coordinator, hooks } = await open(site, kind, () => Promise.reject(new Error('no index')));
    await coordinator.drain();
    assert.deepEqual(hooks.sort(), ['followed newest', 'moved again', 'moved cancelled']);
  },
}));
