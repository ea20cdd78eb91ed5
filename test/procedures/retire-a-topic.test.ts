// @tier night
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { brokerSite, database, replica } from './harness/servers.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#retire-a-topic');

it.each(['redis'] as const)('on %s, a topic is retired while the other one goes on', async (broker) => {
  const [site, ordersUrl, stockUrl] = [await brokerSite(broker), await database(), await database()];
  const ledger = await ledgerIn(stockUrl);
  const kept = { 'order.placed': (tx: any, { payload }: any) => ledger.record(tx, payload) };
  const stock = (subscribes: object) => replica(stockUrl, { site, service: 'stock', subscribes });
  const retire = { replace: { 'amqp://localhost': site.url } };

  const older = await stock({ ...kept, 'cart.changed': () => undefined });
  const orders = await replica(ordersUrl, {
    site,
    service: 'orders',
    publishes: ['order.placed', 'cart.changed'],
  });
  const requests = traffic(async (n) => {
    const key = `order-${n % 5}`;
    await orders.publish({ topic: 'cart.changed', key, payload: {} });
    await orders.publish({ topic: 'order.placed', key, payload: { key, n } });
  });
  await requests.more();

  // Mishap: the command comes while an old replica still subscribes.
  await stock(kept);
  expect((await page.attempt('outbox retire', retire)).text).toContain('GROUP_IN_USE');
  await older.stop();
  await requests.more();

  await page.run('outbox retire', retire);
  await requests.more();

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  expect(requests.failed).toEqual([]);
});
