// @tier night
import { kafkaBroker } from '@quorate/brokers/kafka';
import { sleep, systemRuntime } from '@quorate/runtime';
import { hasApacheKafka, startKafka } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { operatorOf, variantOf } from '../../packages/brokers/test/integration/kafka-variants.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { eventOf, RELAYS_FOLLOW_MS } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/brokers/kafka.md#adding-partitions');
const PRODUCERS_SEE_MS = 10_000;
const topic = 'order.placed';

it('keys keep their order when partitions are added', async () => {
  expect(await hasApacheKafka(), 'this drill needs Java 17 and Maven').toBe(true);
  const kafka = await startKafka();
  onTestFinished(() => kafka[Symbol.asyncDispose]());
  const operator = await operatorOf(kafka.brokers);
  onTestFinished(() => operator[Symbol.asyncDispose]());
  await operator.create(topic, 2);
  const open = () => {
    const broker = kafkaBroker(variantOf('kafkajs', kafka.brokers), { onError: () => undefined });
    onTestFinished(() => broker.close());
    return broker;
  };
  const [ordersUrl, stockUrl] = [await database(), await database()];
  const [ledger, env] = [await ledgerIn(stockUrl), { DATABASE_URL: ordersUrl }];
  const subscribes = { [topic]: (tx, { payload }) => ledger.record(tx, payload) };
  const publisher = () => replica(ordersUrl, { broker: open(), service: 'orders', publishes: [topic] });
  await replica(stockUrl, { broker: open(), service: 'stock', subscribes });
  let orders = await publisher();
  const requests = traffic((n) => orders.publish(eventOf(n)), { everyMs: 100 });
  await until('events flow', async () => (await ledger.effects()).length > 10);

  await page.run('outbox pause', { env });
  // Mishap: the publisher is deployed during the pause, and its new process must not send either.
  const older = orders;
  orders = await publisher();
  await sleep(systemRuntime, RELAYS_FOLLOW_MS);
  const group = open().group('stock');
  await until('no group lags', async () => (await group.lag([topic])) === 0);
  await operator.admin.createPartitions({ topicPartitions: [{ topic, count: 5 }] });
  await sleep(systemRuntime, PRODUCERS_SEE_MS);
  await page.run('outbox resume', { env });
  await requests.more();
  await older.stop();

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  const admin = operator.kafka.admin();
  await admin.connect();
  const ends = await admin.fetchTopicOffsets(topic).finally(() => admin.disconnect());
  expect(ends.filter(({ partition, high }) => partition >= 2 && high !== '0')).not.toEqual([]);
});
