// @tier night
import { BranchRefused, defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn, SECRET } from './harness/participant.js';
import { database, replica, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/operations.md#prune-a-barrier');

it('old rows go, and every compensation still finds its step', async () => {
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const [reserved, released] = [await ledgerIn(stockUrl, 'reserved'), await ledgerIn(stockUrl, 'released')];
  const start = (options = {}) =>
    participant(stockUrl, 'stock', { run: recordIn(reserved), compensate: recordIn(released) }, options);
  const address = await balancer(await start());
  const client = contractOf('stock').at(address.url, { secret: SECRET });
  const order = defineSaga('order', async (s, n: number) => {
    await s.step('reserve', client.step(n));
    await (n === 0 ? s.waitFor('go') : s.sleep('the customer pays', 500));
    throw new BranchRefused('the card is declined');
  });
  const startOrders = () => replica(ordersUrl, { service: 'orders', sagas: [order] });
  const [orders, doomed] = [await startOrders(), await startOrders()];
  const requests = traffic((n) => orders.q.coordinator.begin(order, { id: `order-${n}`, input: n }), {
    everyMs: 60,
  });
  await requests.more();

  // The first ten orders are a hundred days old, and one of them still waits.
  const oldIds = Array.from({ length: 10 }, (_, n) => `order-${n}`);
  for (const id of oldIds.slice(1)) await orders.q.coordinator.wait(id);
  await until('its step', async () => (await orders.q.coordinator.status('order-0')).steps.go);
  const age = `set created_at = created_at - interval '100 days'`;
  await sql(ordersUrl, `update saga_instance ${age} where id = any($1)`, [oldIds]);
  await sql(stockUrl, `update quorate.tx_barrier ${age} where gid = any($1)`, [oldIds]);

  const check = () => page.run('saga list', { env: { DATABASE_URL: ordersUrl } });
  expect((await check()).match(/order-\d+/g)).toEqual(['order-0']);
  await orders.q.coordinator.cancel('order-0');
  await until('its end', async () => !(await check()).includes('order-'));

  const stock = await start({ retention: { barrierMs: 90 * 86_400_000 } });
  address.route(stock);
  // Mishap: two processes prune at once, and a caller dies.
  await Promise.all([stock.q.prune(), stock.q.prune(), doomed.die()]);
  const left = await sql(stockUrl, 'select gid, op from quorate.tx_barrier where gid = any($1)', [oldIds]);
  expect(left).toEqual([{ gid: 'order-0', op: 'compensate' }]);
  await requests.more();

  await requests.stop();
  await allEnded(orders);
  for (const ledger of [reserved, released]) await ledger.expectClean(requests.accepted);
  expect([requests.failed, stock.errors]).toEqual([[], []]);
});
