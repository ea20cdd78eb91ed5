// @tier night
import { systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { DELETIONS } from '../chaos/services/changes/deletions.js';
import { audit } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { eventOf, isDelayed, KEEPING, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#when-something-is-deleted-on-the-broker');

it.each([
  ['postgres', 'group'],
  ['redis', 'stream'],
  ['nats', 'stream'],
  ['mqtt', 'session'],
] as const)('on %s, a replay brings back what was deleted with a %s', async (broker, what) => {
  const site = await shop(broker);
  const since = new Date(systemRuntime.now() - 3_600_000).toISOString();
  const older = await site.stock();
  const orders = await site.orders(KEEPING);
  const requests = traffic((n) => orders.publish(eventOf(n)));
  const verdict = async () => audit(requests.accepted, await site.ledger.effects());
  await requests.more();

  // Events wait on the broker while the service restarts, so the deletion is sure to lose some.
  await older.die();
  await requests.more(5);
  const doomed = requests.accepted.at(-1);
  const kept = 'select 1 from outbox_published where payload = $1';
  const payload = JSON.stringify(eventOf(doomed).payload);
  await until('it is sent', async () => (await orders.pool.query(kept, [payload])).rowCount);
  await requests.more(5);
  const operator = async () => (await site.site.open()).broker;
  await DELETIONS[broker][what]({ url: site.site.url, operator, group: 'stock', topic: 'order.placed' });
  await site.stock();

  const last = requests.accepted.at(-1);
  await until('stock receives again', async () => (await site.ledger.effects()).some(({ n }) => n > last));
  expect((await verdict()).lost).toContain(doomed);
  // Mishap: the replay is run twice.
  for (let run = 0; run < 2; run++) {
    const replace = { '2026-03-01T12:00Z': since };
    await page.run('outbox replay', { replace, env: { DATABASE_URL: site.ordersUrl } });
    await requests.more();
  }

  await requests.stop();
  await expect.poll(verdict).toMatchObject({ lost: [], doubled: [] });
  expect((await site.ledger.effects()).filter(isDelayed)).toEqual([]);
});
