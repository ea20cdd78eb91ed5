// @tier night
import { defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { allEnded, balancer, contractOf, participant, recordIn } from './harness/participant.js';
import { database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

procedure('docs/tcc-saga/participants.md#rotate-a-secret');
const [OLD, NEW] = ['the old secret of stock', 'the new secret of stock'];

it.each(['caller', 'participant'] as const)(
  'no call is refused if the %s is deployed first',
  async (first) => {
    const [ordersUrl, stockUrl] = [await database(), await database()];
    const ledger = await ledgerIn(stockUrl);
    const address = await balancer();
    const errors = [];
    const onError = (error) => errors.push(error.cause.code);
    let orders;
    const deploy = {
      async participant(secret: string[]) {
        const work = { secret, run: recordIn(ledger), compensate: 'none' };
        address.route(await participant(stockUrl, 'stock', work, { onError }));
      },
      async caller(secret: string[]) {
        const stock = contractOf('stock').at(address.url, { secret });
        const order = defineSaga('order', (s, n: number) => s.step('reserve', stock.step(n)));
        const before = orders;
        orders = { ...(await replica(ordersUrl, { service: 'orders', sagas: [order] })), order };
        if (before !== undefined) await requests.more(2).then(secret.length === 2 ? before.die : before.stop);
      },
    };
    await deploy.participant([OLD]);
    await deploy.caller([OLD]);
    const requests = traffic((input) => orders.q.coordinator.begin(orders.order, { input }), { everyMs: 50 });
    await requests.more(10);

    const ends =
      first === 'caller' ? (['caller', 'participant'] as const) : (['participant', 'caller'] as const);
    for (const secret of [[OLD, NEW], [NEW]])
      for (const end of ends) await deploy[end](secret).then(() => requests.more(10));
    expect(errors).toEqual([]);

    // Mishap: one end is rolled back to the time before the rotation.
    await deploy[first]([OLD]);
    await until('the report', () => errors.includes('CALL_NOT_SIGNED'));
    await deploy[first]([OLD, NEW]);
    await requests.more(10);

    await requests.stop();
    await allEnded(orders);
    await ledger.expectClean(requests.accepted);
    expect(requests.failed).toEqual([]);
  },
);
