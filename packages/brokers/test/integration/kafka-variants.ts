// Each client with each group protocol that it has, as users configure it for Kafka itself. Only KafkaJS is in the workspace;
// `npm run check -- kafka` installs the others into the folder `KAFKA_CLIENTS`.
import { createRequire } from 'node:module';
import { confluentClient, type KafkaClient, kafkajsClient, platformaticClient } from '@quorate/brokers/kafka';
import { retry, systemRuntime } from '@quorate/runtime';
import type { Kafka, KafkaConfig } from 'kafkajs';

interface Settings {
  readonly account?: { readonly username: string; readonly password: string } | undefined;
  /** The client's own time-out for a request. */
  readonly requestTimeout?: number;
  /** For `@platformatic/kafka`, which by default gives a busy server three seconds to create a topic. */
  readonly retries?: number;
  /** For Confluent's client: its members read no committed offsets until this resolves. */
  readonly beforeReading?: () => Promise<unknown>;
}

const folder = process.env['KAFKA_CLIENTS'];
const load = createRequire(`${folder ?? ''}/`);

const QUIET = { info() {}, warn() {}, error() {}, debug() {}, setLogLevel() {}, namespace: () => QUIET };

export const VARIANTS = [
  'kafkajs',
  'platformatic-classic',
  'platformatic-consumer',
  'confluent-classic',
  'confluent-consumer',
]
  .filter((name) => folder !== undefined || name === 'kafkajs')
  .filter((name) => new RegExp(process.env['KAFKA_VARIANT'] ?? '').test(name));

function delayReading(kafka, wait: () => Promise<unknown>): void {
  const create = kafka.consumer.bind(kafka);
  kafka.consumer = (settings: unknown) => {
    const consumer = create(settings);
    const read = consumer.committed.bind(consumer);
    consumer.committed = (...args: unknown[]) => wait().then(() => read(...args));
    return consumer;
  };
}

/** Loaded late, because the chaos run imports this file with every broker. */
function plainKafka(brokers: string[], more: Partial<KafkaConfig>): Kafka {
  const kafkajs = createRequire(import.meta.url)('kafkajs');
  return new kafkajs.Kafka({
    brokers,
    logLevel: kafkajs.logLevel.NOTHING,
    connectionTimeout: 30_000,
    ...more,
  });
}

/** A new client sends its first request to the node that it was given. */
function untilKnown(node: string, topic: string): Promise<void> {
  const ask = async (): Promise<void> => {
    const admin = plainKafka([node], {}).admin();
    await admin.connect();
    await admin.fetchTopicMetadata({ topics: [topic] }).finally(() => admin.disconnect());
  };
  return retry(systemRuntime, ask, { attempts: 100, maxMs: 1_000 });
}

function untilUnknown(node: string, topic: string): Promise<void> {
  const ask = async (): Promise<void> => {
    const admin = plainKafka([node], {}).admin();
    await admin.connect();
    const topics = await admin.listTopics().finally(() => admin.disconnect());
    if (topics.includes(topic)) throw new Error(`${node} still has ${topic}`);
  };
  return retry(systemRuntime, ask, { attempts: 100, maxMs: 1_000 });
}

/** A connected admin and producer, which outwait a slow server. */
export async function operatorOf(brokers: string[]) {
  const kafka = plainKafka(brokers, { retry: { retries: 30, maxRetryTime: 2_000 } });
  const [admin, producer] = [kafka.admin(), kafka.producer()];
  await Promise.all([admin.connect(), producer.connect()]);
  return {
    ...{ kafka, admin, producer },
    /** Resolves when each node knows the topic. */
    create: async (topic: string, numPartitions = 1, settings: Record<string, string> = {}) => {
      const configEntries = Object.entries(settings).map(([name, value]) => ({ name, value }));
      await admin.createTopics({
        topics: [{ topic, numPartitions, configEntries }],
        waitForLeaders: false,
        timeout: 60_000,
      });
      await Promise.all(brokers.map((node) => untilKnown(node, topic)));
    },
    /** Resolves when no node has the topic. Until then it takes records, which vanish with it. */
    remove: async (topic: string) => {
      await admin.deleteTopics({ topics: [topic], timeout: 60_000 });
      await Promise.all(brokers.map((node) => untilUnknown(node, topic)));
    },
    configure: (topic: string, name: string, value: string) =>
      admin.alterConfigs({
        validateOnly: false,
        resources: [{ type: 2, name: topic, configEntries: [{ name, value }] }],
      }),
    async [Symbol.asyncDispose]() {
      await Promise.all([admin.disconnect(), producer.disconnect()]);
    },
  };
}

export function variantOf(
  variant: string,
  brokers: string[],
  { account, retries, beforeReading, ...limit }: Settings = {},
): KafkaClient {
  const [client, groupProtocol] = variant.split('-') as [string, 'classic' | 'consumer'];
  const login = account && { sasl: { mechanism: 'plain' as const, ...account } };
  if (client === 'confluent') {
    const { Kafka } = load('@confluentinc/kafka-javascript').KafkaJS;
    const kafka = new Kafka({ kafkaJS: { brokers, logger: QUIET, ...login, ...limit } });
    if (beforeReading !== undefined) delayReading(kafka, beforeReading);
    return confluentClient(kafka, { groupProtocol });
  }
  if (client === 'platformatic') {
    return platformaticClient(load('@platformatic/kafka'), {
      clientId: 'tests',
      bootstrapBrokers: brokers,
      autocreateTopics: true,
      groupProtocol,
      ...limit,
      ...(retries !== undefined && { retries }),
      ...(account && { sasl: { mechanism: 'PLAIN', ...account } }),
    });
  }
  return kafkajsClient(plainKafka(brokers, { ...login, ...limit }));
}
