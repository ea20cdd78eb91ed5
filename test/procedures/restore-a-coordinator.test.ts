// @tier night
import { systemRuntime } from '@quorate/runtime';
import { defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn, SECRET } from './harness/participant.js';
import { backup, database, replica, sql } from './harness/servers.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/operations.md#restore-a-coordinator');

it('sagas that a restore has lost are begun again, and take effect once', async () => {
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const [reserved, shipped] = [await ledgerIn(stockUrl, 'reserved'), await ledgerIn(stockUrl, 'shipped')];
  const clientOf = async (name: string, ledger: typeof reserved) => {
    const served = await participant(stockUrl, name, { run: recordIn(ledger), compensate: 'none' });
    return contractOf(name).at((await balancer(served)).url, { secret: SECRET });
  };
  const [stock, shipping] = [await clientOf('stock', reserved), await clientOf('shipping', shipped)];
  const order = defineSaga('order', async (s, n: number) => {
    await s.step('reserve', stock.step(n));
    await s.sleep('packing', 500);
    await s.step('ship', shipping.step(n));
  });
  const start = (options = {}) =>
    replica(ordersUrl, { schema: 'quorate', service: 'orders', sagas: [order], ...options });
  let orders = await start();
  const begin = (n: number) => orders.q.coordinator.begin(order, { id: `order-${n}`, input: n });
  const requests = traffic(begin, { everyMs: 50 });
  await requests.more();
  const since = new Date(systemRuntime.now());
  const { restore } = await backup(ordersUrl);
  await requests.more(30);

  await requests.pause();
  await orders.stop();
  await restore();

  const query = page.sql('tx_barrier', { '2027-01-03T02:00:00Z': since.toISOString() });
  const ids: string[] = (await sql(stockUrl, query)).map(({ gid }) => gid);
  orders = await start({ start: false });
  const found = await Promise.all(ids.map((id) => orders.q.coordinator.status(id)));
  expect(found).toContain(undefined);
  // Mishap: the program breaks off, and runs again.
  for (const id of ids.slice(0, ids.length / 2)) await begin(Number(id.slice('order-'.length)));
  for (const n of requests.accepted) await begin(n);
  await orders.stop();

  orders = await start();
  await requests.resume();
  await requests.more();
  await requests.stop();
  await allEnded(orders);

  for (const id of ids) expect(await orders.q.coordinator.status(id)).toMatchObject({ status: 'completed' });
  const env = { DATABASE_URL: ordersUrl, QUORATE_SCHEMA: 'quorate' };
  expect(await page.run('saga list', { env })).not.toContain('order-');
  await reserved.expectClean(requests.accepted);
  await shipped.expectClean(requests.accepted);
  expect(requests.failed).toEqual([]);
});
