// Each broker with its default options, and the settings that the manual asks of its server and client.
import type { Broker, BrokerOptions } from '@quorate/brokers';
import { kafkaBroker, kafkajsClient } from '@quorate/brokers/kafka';
import { mqttBroker } from '@quorate/brokers/mqtt';
import { natsBroker } from '@quorate/brokers/nats';
import { postgresBroker, queueSchema } from '@quorate/brokers/postgres';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { redisBroker } from '@quorate/brokers/redis';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { awsSettings } from '@quorate/testing/aws';
import type { ConsumerConfig } from 'kafkajs';
import pg from 'pg';
import { leaderLast } from '../../../packages/brokers/test/integration/kafka-leader.js';
import { variantOf } from '../../../packages/brokers/test/integration/kafka-variants.js';

export type BrokerName = 'postgres' | 'redis' | 'nats' | 'rabbitmq' | 'mqtt' | 'kafka' | 'sqs';

interface BrokerKind {
  readonly settings?: Readonly<Record<string, string>>;
  /** An emulator keeps its messages in memory, so it is frozen where a server is killed. */
  readonly isEmulated?: true;
  open(
    url: string,
    options: BrokerOptions,
  ): Promise<{ readonly broker: Broker; readonly end?: () => unknown }>;
}

export const BROKERS: Readonly<Record<BrokerName, BrokerKind>> = {
  postgres: {
    async open(url, options) {
      const pool = new pg.Pool({ connectionString: url });
      const db = pgDatabase(pool);
      await migrate(db, queueSchema);
      return { broker: postgresBroker(db, options), end: () => pool.end() };
    },
  },
  redis: {
    settings: { appendonly: 'yes', appendfsync: 'always' },
    async open(url, options) {
      const { Redis } = await import('ioredis');
      const redis = new Redis(url).on('error', () => undefined);
      return { broker: redisBroker(redis, options), end: () => redis.disconnect() };
    },
  },
  nats: {
    async open(url, options) {
      const { jetstream } = await import('@nats-io/jetstream');
      const { connect } = await import('@nats-io/transport-node');
      const connection = await connect({ servers: url, pingInterval: 5_000, maxReconnectAttempts: -1 });
      return { broker: natsBroker(jetstream(connection), options), end: () => connection.close() };
    },
  },
  rabbitmq: {
    async open(url, options) {
      const { connect } = await import('amqplib');
      return { broker: rabbitmqBroker(() => connect(url), options) };
    },
  },
  mqtt: {
    settings: {
      persistence: 'true',
      max_queued_messages: '0',
      autosave_on_changes: 'true',
      autosave_interval: '1',
      set_tcp_nodelay: 'true',
    },
    async open(url, options) {
      const { connect } = await import('mqtt');
      return { broker: mqttBroker((given) => connect(url, given), { ...options, awaitSave: true }) };
    },
  },
  kafka: {
    async open(url, options) {
      // Only the address of Kafka itself names a client.
      const [nodes = '', variant] = url.split('#');
      if (variant !== undefined)
        return {
          broker: kafkaBroker(variantOf(variant, nodes.split(','), { requestTimeout: 5_000 }), options),
        };
      const { Kafka, logLevel } = (await import('kafkajs')).default;
      const kafka = new Kafka({ brokers: [url], logLevel: logLevel.NOTHING, connectionTimeout: 30_000 });
      const client = kafkajsClient({
        producer: (config) => kafka.producer(config),
        admin: (config) => kafka.admin(config),
        consumer: (config: ConsumerConfig) =>
          kafka.consumer({
            ...config,
            partitionAssigners: (config.partitionAssigners ?? []).map(leaderLast),
          }),
      });
      return { broker: kafkaBroker(client, options) };
    },
  },
  sqs: {
    isEmulated: true,
    async open(url, options) {
      const { SNSClient } = await import('@aws-sdk/client-sns');
      const { SQSClient } = await import('@aws-sdk/client-sqs');
      const { sqsBroker } = await import('@quorate/brokers/sqs');
      const [sqs, sns] = [new SQSClient(awsSettings(url, 'sqs')), new SNSClient(awsSettings(url, 'sns'))];
      const end = (): void => {
        sqs.destroy();
        sns.destroy();
      };
      return { broker: sqsBroker({ sqs, sns }, { ...options, prefix: 'quorate-test' }), end };
    },
  },
};
