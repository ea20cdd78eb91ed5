// @tier night
import { systemRuntime } from '@quorate/runtime';
import { defineSaga, defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn, SECRET } from './harness/participant.js';
import { backup, database, replica, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/operations.md#restore-a-coordinator');

/** An order is approved this many requests after it was placed. */
const APPROVED_AFTER = 5;

it('sagas, tasks and signals that a restore has lost come again, and take effect once', async () => {
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const [reserved, shipped] = [await ledgerIn(stockUrl, 'reserved'), await ledgerIn(stockUrl, 'shipped')];
  const [billed, approved] = [await ledgerIn(stockUrl, 'billed'), await ledgerIn(ordersUrl, 'approved')];
  const clientOf = async (name: string, ledger: typeof reserved) => {
    const served = await participant(stockUrl, name, { run: recordIn(ledger), compensate: 'none' });
    return contractOf(name).at((await balancer(served)).url, { secret: SECRET });
  };
  const [stock, shipping] = [await clientOf('stock', reserved), await clientOf('shipping', shipped)];
  const billing = await clientOf('billing', billed);
  const order = defineSaga('order', async (s, n: number) => {
    await s.step('reserve', stock.step(n));
    await s.waitFor('approved');
    await s.transaction('approve', { run: (tx) => approved.record(tx, { key: String(n), n }) });
    await s.sleep('packing', 500);
    await s.step('ship', shipping.step(n));
    // A signal that has counted twice is still there.
    if ((await s.waitFor('approved', { timeoutMs: 0 })) !== s.timedOut)
      await s.transaction('approve again', { run: (tx) => approved.record(tx, { key: String(n), n }) });
  });
  const invoice = defineTask('invoice', (n: number, call) => billing.step(n).run(call));
  const start = (options = {}) =>
    replica(ordersUrl, {
      schema: 'quorate',
      service: 'orders',
      sagas: [order],
      tasks: [invoice],
      ...options,
    });
  let orders = await start();
  async function begin(n: number): Promise<void> {
    await orders.q.coordinator.begin(order, { id: `order-${n}`, input: n });
    await orders.q.task(invoice).begin({ id: `invoice-${n}`, input: n });
  }
  const approve = (n: number) =>
    orders.q.coordinator.signal(`order-${n}`, 'approved', null, { dedupeKey: `approval-${n}` });
  /** The record of signals that survives the restore. */
  const approvals: number[] = [];
  const requests = traffic(
    async (n) => {
      await begin(n);
      if (n < APPROVED_AFTER) return;
      await approve(n - APPROVED_AFTER);
      approvals.push(n - APPROVED_AFTER);
    },
    { everyMs: 50 },
  );
  await requests.more(10);
  await until('an order has ended', async () => (await shipped.effects()).length > 1);
  const since = new Date(systemRuntime.now());
  const { restore } = await backup(ordersUrl);
  await requests.more(30);
  const last = requests.accepted.at(-1);
  for (const ledger of [shipped, billed])
    await until('work after the backup', async () => (await ledger.effects()).some(({ n }) => n === last));

  await requests.pause();
  await orders.stop();
  await restore();

  const query = page.sql('tx_barrier', { '2027-01-03T02:00:00Z': since.toISOString() });
  const ids: string[] = (await sql(stockUrl, query)).map(({ gid }) => gid);
  orders = await start({ start: false });
  for (const id of [`order-${last}`, `invoice-${last}`]) {
    expect(ids).toContain(id);
    expect(await orders.q.coordinator.status(id)).toBeUndefined();
  }
  // Mishap: the programs of steps 3 and 5 break off, and run again.
  for (const id of ids.slice(0, ids.length / 2)) await begin(Number(id.split('-')[1]));
  for (const n of requests.accepted) await begin(n);
  await orders.stop();

  orders = await start();
  for (const n of [...approvals.slice(0, -APPROVED_AFTER), ...approvals]) await approve(n);
  await requests.resume();
  await requests.more();
  await requests.stop();
  for (const n of requests.accepted.slice(-APPROVED_AFTER)) await approve(n);
  await allEnded(orders);

  for (const id of ids) expect(await orders.q.coordinator.status(id)).toMatchObject({ status: 'completed' });
  const env = { DATABASE_URL: ordersUrl, QUORATE_SCHEMA: 'quorate' };
  expect(await page.run('saga list', { env })).not.toMatch(/order-|invoice-/);
  for (const ledger of [reserved, approved, shipped, billed]) await ledger.expectClean(requests.accepted);
  expect(requests.failed).toEqual([]);
});
