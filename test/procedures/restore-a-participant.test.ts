// @tier slow
import { sleep, systemRuntime } from '@quorate/runtime';
import { BranchRefused, defineParticipant, defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn, SECRET } from './harness/participant.js';
import { backup, database, databaseToDump, replica, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/restores.md#restore-a-participant');
const raising = procedure('docs/guides/restore.md#raise-the-sequences');
/** CI does not wait for the leases of a dead worker. */
const isNight = process.env['TEST_TIER'] === 'night';
const isDeclined = (n: number) => n % 3 === 0;
const waitsForCustomer = (n: number) => n % 4 === 0;

/** The page's program, which returns the calls that it has printed. */
function resending(sagas: object[], { since, ordersUrl, stockUrl }, replace = {}) {
  return async (...argv: string[]) => {
    const lines = [];
    await page.program('resendCalls(', {
      replace: { '2027-01-03T02:00:00Z': since.toISOString(), ...replace },
      scope: {
        sagas,
        process: { argv, env: { DATABASE_URL: ordersUrl, RESTORED_URL: stockUrl } },
        console: { log: (line: string) => lines.push(JSON.parse(line)) },
      },
    });
    return lines;
  };
}

it('a restored participant gets each lost call once, and later steps do not run again', async () => {
  const [ordersUrl, stockUrl] = [await database(), await databaseToDump()];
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

  const resend = resending(sagasAt(own.url), { since, ordersUrl, stockUrl });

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

it('no reservation is shipped for another order, although the participant issues serial ids', async () => {
  const [ordersUrl, stockUrl] = [await database(), await databaseToDump()];
  await sql(stockUrl, `create table reservation (id serial primary key, n int, fate text default '')`);
  const reserving = defineParticipant('reserve', { input: z.number(), output: z.number() });
  const shipping = defineParticipant('ship', { input: z.object({ n: z.number(), id: z.number() }) });
  const insert = 'insert into public.reservation (n) values ($1) returning id';
  async function note(tx, id: number, fate: string): Promise<void> {
    const { rowCount } = await tx.query('update public.reservation set fate = fate || $2 where id = $1', [
      id,
      fate,
    ]);
    if (rowCount === 0) throw new BranchRefused('no such reservation');
  }
  async function startStock() {
    const one = await replica(stockUrl, { schema: 'quorate' });
    const served = {
      '/reserve': one.q.participant(reserving, {
        secret: SECRET,
        run: async (tx, { input }) => (await tx.query(insert, [input])).rows[0].id,
        compensate: (tx, { output }) => note(tx, output, 'released'),
      }),
      '/ship': one.q.participant(shipping, {
        secret: SECRET,
        run: (tx, { input: { n, id } }) => note(tx, id, `shipped for ${n}`),
        compensate: 'none',
      }),
    };
    return { ...one, handler: (request, response) => served[request.url].handler(request, response) };
  }
  const sagasAt = (address: string) => [
    defineSaga('order', async (s, n: number) => {
      const id = await s.step('reserve', reserving.at(`${address}reserve`, { secret: SECRET }).step(n));
      await s.waitFor('paid');
      await s.step('ship', shipping.at(`${address}ship`, { secret: SECRET }).step({ n, id }));
    }),
  ];

  const old = await startStock();
  const [open, own] = [await balancer(old), await balancer()];
  const sagas = sagasAt(open.url);
  const startOrders = () => replica(ordersUrl, { schema: 'quorate', service: 'orders', sagas });
  const orders = await startOrders();
  const { coordinator } = orders.q;
  const isCancelled = (n: number) => n % 3 === 0;
  const decide = (n: number) =>
    isCancelled(n) ? coordinator.cancel(`order-${n}`) : coordinator.signal(`order-${n}`, 'paid');
  /** These customers decide after the restore, so their sagas still hold an old id. The others decide at once. */
  const isSlow = (n: number) => n % 4 < 2;
  let isOpen = true;
  const undecided: number[] = [];
  const requests = traffic(
    async (n) => {
      await coordinator.begin(sagas[0], { id: `order-${n}`, input: n });
      // The participant's own shop takes ids too, so the resent calls do not get their old ones by chance.
      if (isOpen) await sql(stockUrl, insert, [-1]);
      const isReserved = async () => (await coordinator.status(`order-${n}`)).steps.paid;
      if (isOpen) await until('the reservation', isReserved);
      if (isOpen && !isSlow(n)) await decide(n);
      else undecided.push(n);
      if (!isOpen) await sleep(systemRuntime, 1_000);
    },
    { everyMs: 50 },
  );
  await requests.more(4);
  const since = new Date(systemRuntime.now() - 60_000);
  const { restore } = await backup(stockUrl);
  await requests.more(13);

  await requests.pause();
  isOpen = false;
  await requests.resume();
  await open.empty();
  await old.stop();
  await restore();
  await sql(stockUrl, raising.sql('setval'));
  const restored = await startStock();
  own.route(restored);
  const resend = resending(
    sagasAt(own.url),
    { since, ordersUrl, stockUrl },
    { "['reserve']": "['reserve', 'ship']" },
  );
  // A worker of the calling service dies while its sagas wait for the participant.
  const doomed = isNight ? await startOrders() : undefined;
  await requests.more(1);
  await doomed?.die();

  const sent = await resend('--send');
  expect(new Set(sent.map(({ step, outcome }) => `${step} ${outcome}`))).toEqual(
    new Set(['reserve different', 'ship withheld']),
  );
  await requests.more(1);
  for (const { id, results } of sent.filter(({ outcome }) => outcome === 'different')) {
    const replace = { 'order-17': id, '23': `${results.recorded}`, '1000042': `${results.now}` };
    await sql(stockUrl, page.sql('regexp_replace', replace));
  }
  expect([await resend('--send'), await resend()]).toEqual([[], []]);

  open.route(restored);
  await requests.more(1);
  await requests.stop();
  await sql(stockUrl, insert, [-1]);
  for (const n of undecided) await decide(n);
  await allEnded(orders);

  const rows = await sql(stockUrl, 'select n, fate from reservation order by n');
  expect(rows.filter(({ n, fate }) => n < 0 && fate !== '')).toEqual([]);
  // An order that began during the outage may be cancelled before its first step.
  const reserved = requests.accepted.filter((n) => !isCancelled(n) || rows.some((row) => row.n === n));
  expect(rows.filter(({ n }) => n >= 0)).toEqual(
    reserved.map((n) => ({ n, fate: isCancelled(n) ? 'released' : `shipped for ${n}` })),
  );
  expect([requests.failed, restored.errors]).toEqual([[], []]);
});
