// @tier slow
import { systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { afterFirstKept, orderedReplay } from './harness/ordered-replay.js';
import { procedure } from './harness/page.js';
import { backup, databaseToDump, sql } from './harness/servers.js';
import { eventOf, KEEPING, shop, warnings } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

// Its own steps have no commands.
procedure('docs/brokers/changes.md#restore-a-service');
const page = procedure('docs/brokers/changes.md#replay-events-in-order');
const raising = procedure('docs/guides/restore.md#raise-the-sequences');
const brokers = ['postgres', 'redis', 'nats', 'rabbitmq'] as const;

const isNight = process.env['TEST_TIER'] === 'night';

it.each(isNight ? brokers : brokers.slice(0, 1))(
  'on %s, a restored service gets each event once and in order',
  async (broker) => {
    const site = await shop(broker, databaseToDump);
    let stock = await site.stock();
    const orders = await site.orders(KEEPING);
    const requests = traffic((n) => orders.publish(eventOf(n)));
    const since = await afterFirstKept(orders.q.db);
    await requests.more();
    await site.ledger.expectClean([...requests.accepted]);
    const steps = orderedReplay(page, site, since);
    const dump = await backup(site.stockUrl);
    const lastInBackup = requests.accepted.at(-1);
    await until('stock has moved on', async () =>
      (await site.ledger.effects()).some(({ n }) => n > Number(lastInBackup) + 20),
    );

    await (isNight ? stock.die() : stock.stop());
    const [{ issued }] = await sql(site.stockUrl, 'select max(at) as issued from ledger');
    await dump.restore();
    const [{ kept }] = await sql(site.stockUrl, 'select max(at) as kept from ledger');
    await sql(site.stockUrl, raising.sql('setval'));
    await requests.more();

    expect(await steps.isKept()).toBe(true);
    await steps.pauseTopic();
    stock = await site.stock();
    await requests.more();

    // Mishap: the requests continue before the replay, so the operator begins again at step 4.
    for (const isTooEarly of [true, false]) {
      await requests.pause();
      await steps.awaitSent();
      await steps.clear();
      if (isTooEarly) await requests.resume().then(() => requests.more(10));
      await steps.replay();
    }
    // A replay may be repeated.
    await steps.replay();
    await requests.resume();
    await until('the replay arrives', steps.hasArrived);
    await steps.resumeTopic();
    await requests.more();

    await requests.stop();
    await site.ledger.expectClean(requests.accepted);
    await site.expectTomorrow();
    expect(
      await sql(site.stockUrl, 'select at from ledger where at > $1 and at <= $2', [kept, issued]),
    ).toEqual([]);
    expect([requests.failed, stock.errors]).toEqual([[], []]);
  },
);

it('with default options, the check stops the operator, and a replay says why it finds nothing', async () => {
  const site = await shop('postgres');
  await site.stock();
  const orders = await site.orders();
  const requests = traffic((n) => orders.publish(eventOf(n)));
  await requests.more(5);
  await site.ledger.expectClean([...requests.accepted]);

  const [steps, warned] = [orderedReplay(page, site, new Date(systemRuntime.now())), warnings()];
  expect(await steps.isKept()).toBe(false);
  expect(await steps.replay()).toBe('replayed: 0');
  await expect.poll(() => warned.join()).toMatch(/NOTHING_REPLAYED.*keepPublishedMs/);
});
