// @tier night
// The broker kit on Kafka itself. A cluster loses its nodes in kafka-faults.test.ts, for all clients at once.
import { conformance } from '@quorate/brokers/conformance';
import { kafkaBroker } from '@quorate/brokers/kafka';
import { afterAll, describe, it, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 24 });

const cluster = await realKafka();
afterAll(() => cluster[Symbol.asyncDispose]());

for (const variant of VARIANTS)
  conformance({
    name: variant,
    timeoutMs: 120_000,
    runner: { describe: describe.concurrent, it },
    async setup({ alone, faults }) {
      const at = (brokers: string[]) => () =>
        kafkaBroker(variantOf(variant, brokers, { retries: 15 }), { onError: () => undefined });
      if (!faults) return { open: at(cluster.brokers) };
      if (alone) {
        const own = await realKafka();
        return {
          open: at(own.brokers),
          kill: async () => own.nodes[0]?.kill(),
          restart: async () => own.nodes[0]?.restart(),
          close: async () => own[Symbol.asyncDispose](),
        };
      }
      const { url, cut, close } = await kafkaFront(cluster.brokers.join());
      return { open: at([url]), cut, close };
    },
  });

it.concurrent.for(VARIANTS)(
  '%s starts more members than there are partitions',
  async (variant, { expect }) => {
    const topic = newName();
    await using operator = await operatorOf(cluster.brokers);
    await operator.create(topic, 1);
    await using broker = kafkaBroker(variantOf(variant, cluster.brokers), { onError: () => undefined });
    const members = await Promise.all([1, 2].map(() => broker.subscribe([topic], topic, () => undefined)));
    await expect.poll(() => members.map((one) => one.health().status)).toEqual(['working', 'working']);
  },
);
