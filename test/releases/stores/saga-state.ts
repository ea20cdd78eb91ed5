// A loop with labels, a state and the replies of two runs, and a task that was handed over after it had shown progress.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { type Database, DATABASES, ORDER, type Store, until } from '../store.js';

const labels = { customer: ORDER.customer };
const timeoutMs = 120_000;

async function open(site: Site, kind: Database, release: string) {
  const { createCoordinator, defineSaga, defineTask, sagaClient, taskClient, tccSagaSchema } =
    await import('@quorate/tcc-saga');
  const cart = defineSaga('cart', async (s, total: bigint) => {
    for (let round = 0; round < 2; round++) {
      const { payload, reply } = await s.receive('add');
      s.setState({ total: ++total });
      // The requests that 1.0.0 stored have no payload. Their replies change with the code, which that release allowed.
      reply([payload ?? release, total]);
    }
    return s.continueAs(total);
  });
  const task = defineTask('export', (_, { setProgress }) => {
    setProgress(ORDER);
    return release === 'later' ? release : new Promise<never>(() => undefined);
  });
  const options = { definitions: [cart, task], pollMs: 100 };
  const coordinator =
    kind === 'mongodb'
      ? createCoordinator({ db: await site.mongoDatabase(), ...options })
      : createCoordinator({ db: await site.database(kind, tccSagaSchema), ...options });
  site.atEnd(() => coordinator.close());
  const carts = sagaClient(coordinator, cart);
  const add = (dedupeKey: string) => carts.request('cart', 'add', release, { dedupeKey, timeoutMs });
  await coordinator.start();
  return { coordinator, cart, carts, add, tasks: taskClient(coordinator, task) };
}

export const sagaStateStores: Store[] = DATABASES.map((kind) => ({
  name: `saga-state-${kind}`,
  since: 5,
  serverTimes: true,
  async write(site) {
    const { coordinator, cart, add, tasks } = await open(site, kind, 'earlier');
    await coordinator.begin(cart, { id: 'cart', input: 0n, labels });
    for (const key of ['a', 'b', 'c']) await add(key);
    await tasks.begin({ id: 'export', input: null, labels });
    await until('the progress', async () => (await tasks.read('export'))?.progress !== undefined);
    await coordinator.close({ drainMs: 0 });
  },
  async read(site) {
    const { coordinator, carts, add, tasks } = await open(site, kind, 'later');
    assert.equal((await coordinator.list({ labels })).length, 3);
    assert.deepEqual((await carts.read('cart'))?.state, { total: 3n });
    assert.deepEqual(await add('d'), ['later', 4n]);
    assert.deepEqual(await add('a'), ['earlier', 1n]);
    assert.deepEqual(await add('c'), ['earlier', 3n]);
    assert.equal(await tasks.result('export', { timeoutMs }), 'later');
  },
}));
