// @tier night
import { expect, it } from 'vitest';
import { procedure } from './harness/page.js';
import { shopSite } from './harness/atomic-shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/atomic-commit/recovery.md#replace-the-decision-log');

it('every order is in both databases, after a change of the log and a change back', async () => {
  const site = await shopSite('first', 'second');
  const databases = { 'postgres://db/orders': site.urlOf('orders'), 'mysql://db/stock': site.urlOf('stock') };
  const inDoubt = () => page.run('atomic in-doubt', { replace: databases });
  const resolve = (log: string) =>
    page.run('atomic resolve', { replace: { ...databases, 'postgres://db/old': site.urlOf(log) } });
  let shop = site.start('first');
  const requests = traffic((n) => shop.order(n), { everyMs: 200 });
  async function stopAll(lastOrder: number, log: string): Promise<void> {
    await requests.more(5);
    await requests.pause();
    await shop.stop();
    await site.crash(lastOrder, log);
    expect(await inDoubt()).toContain('quorate/shop/');
  }

  await stopAll(1_000_001, 'first');
  await resolve('first');
  expect(await inDoubt()).not.toContain('quorate/shop/');
  shop = site.start('second');
  await requests.resume();
  await stopAll(1_000_002, 'second');
  expect(shop.errors).toEqual([]);

  // Mishap: on the way back, steps 2 and 3 are left out.
  shop = site.start('first');
  await requests.resume();
  await until('the report', () => shop.errors.some(({ code }) => code === 'FOREIGN_BRANCH'));
  await resolve('second');
  await requests.more(5);

  await requests.stop();
  await site.expectOrders([1_000_001, 1_000_002, ...requests.accepted]);
  expect(requests.failed).toEqual([]);
});
