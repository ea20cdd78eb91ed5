// Function sagas with a race of functions: one before its decision, and one whose loser has been undone.
import assert from 'node:assert/strict';
import type { SagaContext } from '@quorate/tcc-saga';
import type { Site } from '../site.js';
import type { Store } from '../store.js';

async function open(site: Site) {
  const { createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const calls: string[] = [];
  async function rent(s: SagaContext): Promise<void> {
    const key = s.uuid();
    await s.step('book', {
      run: () => key,
      compensate: ({ output }) => calls.push(`${s.id}: ${output === key ? 'freed' : 'another key'}`),
    });
    await s.waitFor('paid');
  }
  const trip = defineSaga('trip', async (s) => {
    await s.race({ rent, gaveUp: s.waitFor('give up') });
    await s.waitFor('end');
  });
  const coordinator = createCoordinator({
    db: await site.database('sqlite', tccSagaSchema),
    definitions: [trip],
  });
  site.atEnd(() => coordinator.close());
  return { coordinator, trip, calls };
}

export const sagaRaceStores: Store[] = [
  {
    name: 'saga-races-sqlite',
    since: 5,
    serverTimes: true,
    async write(site) {
      const { coordinator, trip, calls } = await open(site);
      for (const id of ['open', 'decided']) await coordinator.begin(trip, { id, input: null });
      await coordinator.drain();
      await coordinator.signal('decided', 'give up');
      await coordinator.drain();
      assert.deepEqual(calls, ['decided: freed']);
      await coordinator.close();
    },
    async read(site) {
      const { coordinator, calls } = await open(site);
      await coordinator.signal('open', 'give up');
      await coordinator.start();
      for (const id of ['open', 'decided']) {
        await coordinator.signal(id, 'end');
        assert.equal((await coordinator.wait(id)).status, 'completed');
      }
      assert.deepEqual(calls, ['open: freed']);
    },
  },
];
