// Everything that differs between the brokers: the client, as a service would configure it.
// Only the chosen client is loaded, because the services start again and again.
import type { InboxMessage, PublishBatch } from '@quorate/outbox-and-event-sync';
import { bullmqPublisher } from '@quorate/outbox-and-event-sync/bullmq';
import { kafkaBroker } from '@quorate/outbox-and-event-sync/kafka';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import type { ServiceName } from '@quorate/testing';
import { awsSettings } from '@quorate/testing/aws';
import pg from 'pg';
import { kafkaClient } from './kafka-client.js';
import type { ProductEvents } from './product.js';

type Change = ProductEvents['product.changed'];

export type ProductMessage = InboxMessage & { readonly payload: Change };

/** The part of a `Broker` that the services use. */
interface Connection {
  readonly publish: PublishBatch<ProductEvents>;
  readonly subscribe: (
    topics: readonly 'product.changed'[],
    group: string,
    handler: (message: ProductMessage) => Promise<void>,
    options: { readonly partitioned: boolean; readonly concurrency: number },
  ) => Promise<unknown>;
}

interface Choice {
  /** The server to start, with the settings that it needs to keep its messages when it is killed. */
  readonly server: ServiceName;
  readonly settings?: Readonly<Record<string, string>>;
  /** Whether a server that runs already will do, because the names of a run keep it apart from others. */
  readonly isShared?: boolean;
  readonly open: (url: string, run: string) => Promise<Connection>;
}

export const brokers: Readonly<Record<string, Choice>> = {
  postgres: {
    server: 'postgres',
    async open(url) {
      const pool = new pg.Pool({ connectionString: url });
      const db = pgDatabase(pool);
      await migrate(db, queueSchema);
      return postgresBroker<ProductEvents>(db, { listener: pgListener(pool), leaseMs: 2_000 });
    },
  },
  nats: {
    server: 'nats',
    async open(url) {
      const { jetstream } = await import('@nats-io/jetstream');
      const { connect } = await import('@nats-io/transport-node');
      const connection = await connect({ servers: url, pingInterval: 2_000, maxReconnectAttempts: -1 });
      return natsBroker<ProductEvents>(jetstream(connection), { leaseMs: 2_000 });
    },
  },
  mqtt: {
    server: 'mqtt',
    settings: { max_queued_messages: '0', set_tcp_nodelay: 'true' },
    async open(url) {
      const { connect } = await import('mqtt');
      return mqttBroker<ProductEvents>((options) => connect(url, options), { leaseMs: 2_000 });
    },
  },
  kafka: {
    server: 'kafka',
    // In the group protocol of Kafka 4, the server decides how long a killed member keeps its partitions.
    settings: {
      'group.consumer.min.session.timeout.ms': '10000',
      'group.consumer.session.timeout.ms': '10000',
    },
    async open(address) {
      return kafkaBroker<ProductEvents>(await kafkaClient([address]), { sessionTimeoutMs: 6_000 });
    },
  },
  sqs: {
    server: 'sqs',
    isShared: true,
    async open(url, run) {
      const { SNSClient } = await import('@aws-sdk/client-sns');
      const { SQSClient } = await import('@aws-sdk/client-sqs');
      const { sqsBroker } = await import('@quorate/outbox-and-event-sync/sqs');
      const clients = {
        sqs: new SQSClient(awsSettings(url, 'sqs')),
        sns: new SNSClient(awsSettings(url, 'sns')),
      };
      return sqsBroker<ProductEvents>(clients, { prefix: `quorate-test-${run}`, leaseMs: 3_000 });
    },
  },
  bullmq: {
    server: 'redis',
    settings: { appendonly: 'yes' },
    async open(url) {
      const { Queue, Worker } = await import('bullmq');
      const connection = { url };
      const queue = new Queue('products', { connection });
      return {
        publish: bullmqPublisher(queue),
        async subscribe(_topics, _group, handler) {
          // BullMQ knows no keys. Jobs keep their order if one runs at a time, that of a dead worker included.
          await queue.setGlobalConcurrency(1);
          const recovery = { lockDuration: 2_000, stalledInterval: 1_000, maxStalledCount: 1_000 };
          return new Worker<Change>(
            'products',
            ({ id = '', name, data }) => handler({ id, topic: name, key: id, headers: {}, payload: data }),
            {
              connection,
              ...recovery,
            },
          );
        },
      };
    },
  },
  rabbitmq: {
    server: 'rabbitmq',
    isShared: true,
    async open(url, run) {
      const { connect } = await import('amqplib');
      return rabbitmqBroker<ProductEvents>(() => connect(url), { exchange: `events-${run}`, leaseMs: 2_000 });
    },
  },
  redis: {
    server: 'redis',
    settings: { appendonly: 'yes' },
    async open(url) {
      const { Redis } = await import('ioredis');
      return redisBroker<ProductEvents>(new Redis(url, { maxRetriesPerRequest: null }), { leaseMs: 2_000 });
    },
  },
};
