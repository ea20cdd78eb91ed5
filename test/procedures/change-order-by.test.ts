// @tier night
import { sleep, systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { audit } from './harness/ledger.js';
import { members } from './harness/members.js';
import { procedure } from './harness/page.js';
import { eventOf, RELAYS_FOLLOW_MS, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/brokers/groups.md#change-orderby');

it.each(['redis', 'rabbitmq'] as const)(
  'on %s, an unordered group moves to an ordered one',
  async (broker) => {
    const site = await shop(broker);
    const env = { DATABASE_URL: site.ordersUrl, BROKER_URL: site.site.url };
    const start = await members(site);
    let older = await start('mailer', { orderBy: 'none' });
    const orders = await site.orders();
    const requests = traffic((n) => orders.publish(eventOf(n)), { everyMs: 50 });
    await requests.more();

    await page.run('outbox pause', { env });
    await sleep(systemRuntime, RELAYS_FOLLOW_MS);
    await until(
      'the old group does not lag',
      async () => (await page.run('outbox lag', { env })) === 'lag: 0',
    );
    await older.stop();
    const before = (await site.ledger.effects()).length;

    // Mishap: the operator goes back before step 5.
    await (await start('mailer-2')).stop();
    await page.run('outbox retire', { env, replace: { mailer: 'mailer-2' } });
    older = await start('mailer', { orderBy: 'none' });
    await older.stop();

    await start('mailer-2');
    await page.run('outbox retire', { env });
    await page.run('outbox resume', { env });
    await requests.more();

    await requests.stop();
    await expect
      .poll(async () => audit(requests.accepted, await site.ledger.effects()))
      .toMatchObject({ lost: [], doubled: [] });
    // The old group has promised no order.
    expect(audit([], (await site.ledger.effects()).slice(before)).reordered).toEqual([]);
  },
);
