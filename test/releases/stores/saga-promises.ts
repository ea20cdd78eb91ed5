// What function sagas are bound by: a reply, a signal that `parse` refused, and the time limit and attempts of a child.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { HOUR_MS, type Store, withFixedStack } from '../store.js';

/** The later code asks another price, accepts every signal, and has a child that succeeds. */
async function open(site: Site, isLater: boolean) {
  const { createCoordinator, defineSaga, sagaClient, tccSagaSchema } = await import('@quorate/tcc-saga');
  const quote = defineSaga('quote', async (s) => {
    (await s.receive('price')).reply(isLater ? 530 : 30);
    await s.waitFor('end');
  });
  const parse = (payload: unknown): unknown => {
    if (!isLater && typeof payload !== 'number') throw new Error('not a number');
    return payload;
  };
  const count = defineSaga('count', async (s) => [
    await s.waitFor('number', { parse }),
    await s.waitFor('number', { parse }),
  ]);
  const delivery = defineSaga('delivery', (s) =>
    s.step('deliver', {
      run: () => (isLater ? 'delivered' : Promise.reject(withFixedStack(new Error('no courier')))),
      retry: { attempts: 1 },
    }),
  );
  const retry = { attempts: 2, minMs: HOUR_MS, maxMs: HOUR_MS };
  const order = defineSaga('order', (s) =>
    s.child('ship', delivery, { input: null, retry, timeoutMs: HOUR_MS }),
  );
  const coordinator = createCoordinator({
    db: await site.database('sqlite', tccSagaSchema),
    definitions: [quote, count, delivery, order],
    onError: () => undefined,
  });
  site.atEnd(() => coordinator.close());
  return { coordinator, client: sagaClient(coordinator), definitions: [quote, count, order] };
}

export const sagaPromiseStore: Store = {
  name: 'saga-promises-sqlite',
  since: 6,
  serverTimes: true,
  async write(site) {
    const { coordinator, client, definitions } = await open(site, false);
    for (const one of definitions) await coordinator.begin(one, { id: one.name, input: null });
    for (const payload of ['six', 7]) await coordinator.signal('count', 'number', payload);
    await coordinator.drain();
    await coordinator.start();
    assert.equal(await client.request('quote', 'price', null), 30);
    await coordinator.close();
  },
  async read(site) {
    const { coordinator } = await open(site, true);
    await coordinator.signal('quote', 'end');
    await coordinator.signal('count', 'number', 8);
    await coordinator.retry('order');
    await coordinator.drain();
    assert.match((await coordinator.status('quote'))?.error ?? '', /^NOT_DETERMINISTIC/);
    const results = await Promise.all(['count', 'order'].map((id) => coordinator.status(id)));
    assert.deepEqual(
      results.map((one) => one !== undefined && 'result' in one && one.result),
      [[7, 8], 'delivered'],
    );
  },
};
