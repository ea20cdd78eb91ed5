// @tier night
import { expect, it } from 'vitest';
import { procedure } from './harness/page.js';
import { eventOf, shop } from './harness/shop.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#retire-a-topic');

it.each(['redis', 'rabbitmq'] as const)(
  'on %s, a topic is retired while the other one goes on',
  async (broker) => {
    const site = await shop(broker);
    const retire = { replace: { 'amqp://localhost': site.site.url } };
    const older = await site.stock({
      subscribes: { 'order.placed': site.record, 'cart.changed': () => undefined },
    });
    const orders = await site.orders({ publishes: ['order.placed', 'cart.changed'] });
    const requests = traffic((n) => orders.publish([eventOf(n), eventOf(n, 'cart.changed')]));
    await requests.more();

    // Mishap: the command comes while an old replica still subscribes.
    await site.stock();
    expect((await page.attempt('outbox retire', retire)).text).toContain('GROUP_IN_USE');
    await older.die();
    await requests.more();

    expect(await page.run('outbox retire', retire)).toBe('removed: cart.changed');
    await requests.more();
    // Redis takes the events of a topic without a group. Elsewhere they wait at the publisher.
    if (broker === 'redis')
      expect((await page.attempt('outbox retire', retire)).text).toContain('GROUP_NOT_FOUND');
    else await expect.poll(() => orders.errors.join()).toContain('NO_SUBSCRIBER');

    await requests.stop();
    await site.ledger.expectClean(requests.accepted);
    expect(requests.failed).toEqual([]);
  },
);
