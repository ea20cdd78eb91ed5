// @tier slow
import { sleep, systemRuntime } from '@quorate/runtime';
import { BranchRefused, defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn, SECRET } from './harness/participant.js';
import { backup, database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/operations.md#restore-a-participant');
const isDeclined = (n: number) => n % 3 === 0;
const waitsForCustomer = (n: number) => n % 4 === 0;

it('a restored participant gets each lost call once, and later steps do not run again', async () => {
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const [reserved, released] = [await ledgerIn(stockUrl, 'reserved'), await ledgerIn(stockUrl, 'released')];
  const charged = await ledgerIn(ordersUrl);
  const startStock = () =>
    participant(stockUrl, 'stock', { run: recordIn(reserved), compensate: recordIn(released) });
  const sagasAt = (address: string) => [
    defineSaga('order', async (s, n: number) => {
      await s.step('reserve', contractOf('stock').at(address, { secret: SECRET }).step(n));
      if (waitsForCustomer(n)) await s.waitFor('go');
      if (isDeclined(n)) throw new BranchRefused('the card is declined');
      await s.transaction('charge', { run: (tx) => charged.record(tx, { key: String(n), n }) });
    }),
  ];

  const old = await startStock();
  const [open, own] = [await balancer(old), await balancer()];
  const sagas = sagasAt(open.url);
  const orders = await replica(ordersUrl, { schema: 'quorate', service: 'orders', sagas });
  // Orders come slowly while the operator works, or a busy machine would get ever more of them.
  let isRush = false;
  const requests = traffic(async (n) => {
    await orders.q.coordinator.begin(sagas[0], { id: `order-${n}`, input: n });
    if (!isRush) await sleep(systemRuntime, 1_000);
  });
  async function rush(count: number): Promise<void> {
    const goal = (await reserved.effects()).length + count;
    isRush = true;
    await requests.more(count);
    isRush = false;
    await until('the reservations', async () => (await reserved.effects()).length >= goal);
  }
  const go = (n: number) => orders.q.coordinator.signal(`order-${n}`, 'go');
  await rush(8);
  const since = new Date(systemRuntime.now());
  const { restore } = await backup(stockUrl);
  // The backup has the reservation of this order, and lacks its release.
  await go(0);
  await orders.q.coordinator.wait('order-0');
  await rush(16);

  await open.empty();
  await old.stop();
  await restore();
  const restored = await startStock();

  async function resend(...argv: string[]) {
    const lines = [];
    await page.program('resendCalls(', {
      replace: { '2027-01-03T02:00:00Z': since.toISOString() },
      scope: {
        sagas: sagasAt(own.url),
        process: { argv, env: { DATABASE_URL: ordersUrl, RESTORED_URL: stockUrl } },
        console: { log: (line: string) => lines.push(JSON.parse(line)) },
      },
    });
    return lines;
  }

  own.route(restored);
  const before = await reserved.effects();
  const listed = await resend();
  expect(await reserved.effects()).toEqual(before);
  expect(listed.filter(({ op }) => op === 'run').length).toBeGreaterThan(12);
  expect(listed.filter(({ id }) => id === 'order-0')).toMatchObject([{ op: 'compensate' }]);

  // Mishap: the participant becomes unreachable in the middle of the calls.
  let count = 0;
  own.route({
    handler: (request, response) =>
      count++ < 10 ? restored.handler(request, response) : response.writeHead(503).end(),
  });
  expect((await resend('--send')).map(({ outcome }) => outcome)).toContain('failed');
  own.route(restored);
  expect(await resend('--send')).toEqual([]);
  expect(await resend()).toEqual([]);

  open.route(restored);
  await requests.more(1);
  await requests.stop();
  for (const n of requests.accepted) if (n > 0 && waitsForCustomer(n)) await go(n);
  await allEnded(orders);

  await reserved.expectClean(requests.accepted);
  await released.expectClean(requests.accepted.filter(isDeclined));
  await charged.expectClean(requests.accepted.filter((n) => !isDeclined(n)));
  expect((await released.effects()).filter(({ n }) => !isDeclined(n))).toEqual([]);
  expect([requests.failed, restored.errors]).toEqual([[], []]);
});
