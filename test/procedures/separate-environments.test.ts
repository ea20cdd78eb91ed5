// @tier night
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { connect } from 'amqplib';
import { expect, it, onTestFinished } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { eventOf, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/brokers/changes.md#environments-on-one-broker');

it('staging leaves the queue that it has shared with production', async () => {
  const production = await shop('rabbitmq');
  const { url } = production.site;
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const ledger = await ledgerIn(stockUrl);
  const subscribes = { 'order.placed': (tx, { payload }) => ledger.record(tx, payload) };
  async function staging(at: string, broker, options: object) {
    onTestFinished(() => broker.close());
    return replica(at, { broker, ...options });
  }
  const onOwnExchange = () => rabbitmqBroker(() => connect(url), { exchange: 'staging' });
  const asPrinted = () =>
    page.program('namespace', { scope: { rabbitmqBroker, connect, url }, result: 'broker' });

  // Staging ran first, so the queue `stock` is bound to its exchange.
  await (await staging(stockUrl, onOwnExchange(), { service: 'stock', subscribes })).stop();
  await until('the server has noticed the stop, and admits production', () => production.stock());
  const orders = await production.orders();
  const requests = traffic((n) => orders.publish(eventOf(n)));
  await requests.more();

  // Mishap: staging is started again without a namespace, and the error advises one.
  await expect(staging(stockUrl, onOwnExchange(), { service: 'stock', subscribes })).rejects.toThrow(
    /GROUP_TAKEN.*namespace/,
  );
  const connection = await connect(url);
  onTestFinished(() => connection.close());
  await (await connection.createChannel()).unbindQueue('stock', 'staging', 'order.placed');
  await staging(stockUrl, await asPrinted(), { service: 'stock', subscribes });
  const tester = await staging(ordersUrl, await asPrinted(), {
    service: 'orders',
    publishes: ['order.placed'],
  });
  // The numbers are those of production, so an event that strays counts as doubled.
  const trials = traffic((n) => tester.publish(eventOf(n)));
  await trials.more(40);

  await Promise.all([requests.stop(), trials.stop()]);
  await production.ledger.expectClean(requests.accepted);
  await ledger.expectClean(trials.accepted);
  expect(await ledger.effects()).toHaveLength(trials.accepted.length);
});
