// @tier night
import { it } from 'vitest';
import { members } from './harness/members.js';
import { procedure } from './harness/page.js';
import { eventOf, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

procedure('docs/brokers/groups.md#turn-partitioned-on-or-off');

it.each(['postgres', 'redis', 'nats', 'mqtt'] as const)(
  'on %s, keys stay in order while members differ',
  async (broker) => {
    const site = await shop(broker);
    const start = await members(site);
    const fleet = [await start('mailer'), await start('mailer')];
    const orders = await site.orders();
    // Enough keys that each member gets some.
    const requests = traffic((n) => {
      const key = `order-${n % 31}`;
      return orders.publish({ ...eventOf(n), key, payload: { key, n } });
    });
    async function replace(at: number, partitioned: boolean): Promise<void> {
      await fleet[at].stop();
      fleet[at] = await start('mailer', { partitioned });
      await requests.more(40);
    }

    // Mishap: the first deployment is rolled back half-way.
    await replace(0, true);
    await replace(0, false);
    for (const at of [0, 1]) await replace(at, true);
    await until('every member handles messages', () => fleet.every(({ handled }) => handled > 0));
    for (const at of [0, 1]) await replace(at, false);

    await requests.stop();
    await site.ledger.expectClean(requests.accepted);
  },
);
