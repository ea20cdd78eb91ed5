// @tier night
import { systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { audit, ledgerIn } from './harness/ledger.js';
import { orderedReplay } from './harness/ordered-replay.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { eventOf, KEEPING, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#give-a-new-service-past-events');
const inOrder = procedure('docs/brokers/changes.md#replay-events-in-order');

it('a new service gets each past event once, and the others get none again', async () => {
  const [site, searchUrl] = [await shop('nats'), await database()];
  const index = await ledgerIn(searchUrl);
  await site.stock();
  const orders = await site.orders(KEEPING);
  const requests = traffic((n) => orders.publish(eventOf(n)));
  await requests.more(40);

  const subscribes = { 'order.placed': (tx, { payload }) => index.record(tx, payload) };
  const search = await replica(searchUrl, { site: site.site, service: 'search', subscribes });
  await until('search works', () => search.q.health().status === 'working');
  await until('search receives', async () => (await index.effects()).length > 0);
  // Mishap: both the command and the program are run.
  expect(await page.run('outbox replay', { env: { DATABASE_URL: site.ordersUrl } })).toMatch(/: [1-9]/);
  await requests.more();
  await page.program('replayPublished', { scope: { orders: orders.q } });
  await requests.more();

  await requests.stop();
  await site.ledger.expectClean(requests.accepted);
  await expect
    .poll(async () => audit(requests.accepted, await index.effects()))
    .toMatchObject({ lost: [], doubled: [] });
});

it('a new service gets its past in order, although Redis gives it the last event first', async () => {
  const site = await shop('redis');
  const subscribes = { 'order.placed': () => undefined };
  await replica(await database(), { site: site.site, service: 'shipping', subscribes });
  const steps = orderedReplay(inOrder, site, new Date(systemRuntime.now() - 3_600_000));
  const orders = await site.orders(KEEPING);
  const requests = traffic((n) => orders.publish(eventOf(n)));
  await requests.more(40);

  await page.run('quorate migrate', { env: { DATABASE_URL: site.stockUrl } });
  await steps.pauseTopic();
  await site.stock();
  await requests.more();

  // Mishap: the name of the service is misspelt, so the operator begins again at step 4.
  for (const service of ['stok', 'stock']) {
    await requests.pause();
    await steps.awaitSent();
    await steps.clear();
    await steps.replay(service);
    await requests.resume();
    await requests.more(10);
  }
  await until('the replay arrives', steps.hasArrived);
  await steps.resumeTopic();
  await requests.more();

  await requests.stop();
  await site.ledger.expectClean(requests.accepted);
  await site.expectTomorrow();
});
