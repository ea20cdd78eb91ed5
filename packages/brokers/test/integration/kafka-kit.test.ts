// @tier slow
// The broker kit on Apache Kafka, or on the mock cluster where Java is missing. A cluster loses its nodes in kafka-faults.test.ts.
import type { Socket } from 'node:net';
import { conformance } from '@quorate/brokers/conformance';
import { kafkaBroker } from '@quorate/brokers/kafka';
import { hasApacheKafka, service } from '@quorate/testing';
import { afterAll, describe, it, vi } from 'vitest';
import { kafkaFront } from '../clusters/kafka-front.js';
import { realKafka } from '../clusters/real-kafka.js';
import { newName } from './broker-messages.js';
import { clientOf } from './kafka-clients.js';
import { neighbourChecks } from './kafka-neighbours.js';
import { operatorOf, variantOf, VARIANTS } from './kafka-variants.js';

// Groups wait seconds for their members, so the checks run side by side.
vi.setConfig({ maxConcurrency: 24 });

const KIT = { runner: { describe: describe.concurrent, it }, timeoutMs: 200_000 };
const onError = (): void => undefined;

if (await hasApacheKafka()) await onApacheKafka();
else await onMockCluster();

async function onApacheKafka(): Promise<void> {
  const cluster = await realKafka();
  afterAll(() => cluster[Symbol.asyncDispose]());

  for (const variant of VARIANTS)
    conformance({
      ...KIT,
      name: `${variant} on Apache Kafka`,
      async setup({ alone, faults }) {
        const at = (brokers: string[]) => () =>
          kafkaBroker(variantOf(variant, brokers, { retries: 15 }), { onError });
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

  neighbourChecks(cluster.brokers);

  it.concurrent.for(VARIANTS)(
    '%s starts more members than there are partitions',
    async (variant, { expect }) => {
      const topic = newName();
      await using operator = await operatorOf(cluster.brokers);
      await operator.create(topic, 1);
      await using broker = kafkaBroker(variantOf(variant, cluster.brokers), { onError });
      const members = await Promise.all([1, 2].map(() => broker.subscribe([topic], topic, () => undefined)));
      await expect.poll(() => members.map((one) => one.health().status)).toEqual(['working', 'working']);
    },
  );
}

async function onMockCluster(): Promise<void> {
  const brokers = (await service('kafka')).split(',');
  conformance({
    ...KIT,
    name: 'kafkajs on the mock cluster',
    restarts: false,
    setup() {
      const sockets: Socket[] = [];
      return Promise.resolve({
        open: () => kafkaBroker(clientOf(brokers, sockets), { sessionTimeoutMs: 6_000, onError }),
        cut() {
          for (const socket of sockets.splice(0)) socket.destroy(new Error('the connection was cut'));
        },
      });
    },
  });
}
