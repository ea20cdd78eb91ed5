// @tier night
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { eventOf, shop } from './harness/shop.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#add-or-drop-a-topic-or-a-subscriber');

// A group has a queue for each topic on Redis, and one for all on MQTT.
it.each(['redis', 'mqtt'] as const)(
  'on %s, a topic is added, rolled back and added again',
  async (broker) => {
    const site = await shop(broker);
    const carts = await ledgerIn(site.stockUrl, 'carts');
    const older = { 'order.placed': site.record };
    const newer = { ...older, 'cart.changed': (tx, { payload }) => carts.record(tx, payload) };
    const fleet = [await site.stock(), await site.stock()];
    const orders = await site.orders({ publishes: ['order.placed', 'cart.changed'] });
    const requests = traffic((n) => orders.publish(eventOf(n)));
    async function deploy(subscribes: object): Promise<void> {
      for (const at of [0, 1]) {
        await (subscribes === older && at === 0 ? fleet[at].die() : fleet[at].stop());
        fleet[at] = await site.stock({ subscribes });
        await requests.more();
      }
    }

    await deploy(newer);
    const changes = traffic((n) => orders.publish(eventOf(n, 'cart.changed')), { everyMs: 50 });
    await changes.more();
    // Mishap: the subscriber is rolled back while the topic is published, and one replica dies.
    await deploy(older);
    await deploy(newer);

    await Promise.all([requests.stop(), changes.stop()]);
    await site.ledger.expectClean(requests.accepted);
    await site.expectTomorrow();
    await carts.expectClean(changes.accepted);
    const status = await page.run('outbox status', { env: { DATABASE_URL: site.stockUrl } });
    expect(status).toMatch(/^unhandledTopics: $/m);
  },
);
