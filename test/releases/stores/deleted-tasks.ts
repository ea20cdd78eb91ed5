// The mark of a queue from which a task was removed, and a retried task that keeps its idempotency key.
import assert from 'node:assert/strict';
import type { TaskContext } from '@quorate/tcc-saga';
import type { Site } from '../site.js';
import { type Database, DATABASES, type Store } from '../store.js';

async function open(site: Site, kind: Database, run: (input: unknown, call: TaskContext) => unknown) {
  const { createCoordinator, defineTask, taskClient, tccSagaSchema } = await import('@quorate/tcc-saga');
  const task = defineTask('payout', run);
  const coordinator =
    kind === 'mongodb'
      ? createCoordinator({ db: await site.mongoDatabase(), definitions: [task] })
      : createCoordinator({ db: await site.database(kind, tccSagaSchema), definitions: [task] });
  site.atEnd(() => coordinator.close());
  return { coordinator, tasks: taskClient(coordinator, task) };
}

/** The stored times stay as they are, because the key is a hash of one of them. */
export const deletedTaskStores: Store[] = DATABASES.map((kind) => ({
  name: `deleted-tasks-${kind}`,
  since: 7,
  async write(site) {
    const { BranchRefused, idempotencyKey } = await import('@quorate/tcc-saga');
    const keys = new Map<string, string>();
    const { coordinator, tasks } = await open(site, kind, (_, call) => {
      keys.set(call.id, idempotencyKey(call));
      throw new BranchRefused('no account');
    });
    await tasks.beginMany(['retried', 'removed'].map((id) => ({ id, input: null })));
    await coordinator.drain();
    for (const id of keys.keys()) await tasks.retry(id);
    assert.equal(await tasks.remove('removed'), 'removed');
    await tasks.begin({ id: 'removed', input: keys.get('retried') });
  },
  async read(site) {
    const { idempotencyKey } = await import('@quorate/tcc-saga');
    const { coordinator, tasks } = await open(site, kind, (input, call) =>
      call.id === 'retried' ? idempotencyKey(call) : [input, call.caller?.prunedMs !== undefined],
    );
    await coordinator.drain();
    assert.deepEqual(await tasks.result('removed'), [await tasks.result('retried'), true]);
  },
}));
