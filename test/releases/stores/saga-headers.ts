// A saga with headers, which waits for a signal. A release that does not know them must keep them.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import type { Store } from '../store.js';

async function open(site: Site) {
  const { createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const order = defineSaga('order', (s) => s.waitFor('paid'));
  const db = await site.database('sqlite', tccSagaSchema);
  const coordinator = createCoordinator({ db, definitions: [order] });
  site.atEnd(() => coordinator.close());
  return { coordinator, order, db };
}

export const sagaHeaderStore: Store = {
  name: 'saga-headers',
  since: 5,
  serverTimes: true,
  async write(site) {
    const { coordinator, order } = await open(site);
    await coordinator.begin(order, { id: 'order-7', input: null, headers: { tenant: 'acme' } });
    await coordinator.drain();
  },
  async read(site) {
    const { coordinator, db } = await open(site);
    await coordinator.signal('order-7', 'paid');
    await coordinator.drain();
    assert.equal((await coordinator.status('order-7'))?.status, 'completed');
    const { rows } = await db.query<{ state: string }>('select state from saga_instance');
    assert.match(rows[0]?.state ?? '', /"headers":\{"tenant":"acme"\}/);
  },
};
