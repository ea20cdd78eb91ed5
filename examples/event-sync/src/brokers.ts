// Everything that differs between the brokers: the client, as a service would configure it.
// Only the chosen client is loaded.
import type { SNSClientConfig } from '@aws-sdk/client-sns';
import type { SQSClientConfig } from '@aws-sdk/client-sqs';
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
import pg from 'pg';
import { kafkaClient } from './kafka-client.ts';
import type { ProductEvents } from './product.ts';

export type Change = ProductEvents['product.changed'];

export type ProductMessage = InboxMessage & { readonly payload: Change };

/** The part of a `Broker` that the services use. */
export interface Connection {
  readonly publish: PublishBatch<ProductEvents>;
  readonly subscribe: (
    topics: readonly 'product.changed'[],
    group: string,
    handler: (message: ProductMessage) => Promise<void>,
    options: { readonly partitioned: boolean; readonly concurrency: number },
  ) => Promise<unknown>;
}

interface Choice {
  /** The environment variable that says where the broker is. */
  readonly variable: string;
  /** `name` keeps this application's exchanges and queues apart from others. */
  readonly open: (url: string, name: string) => Promise<Connection>;
}

export const brokers: Readonly<Record<string, Choice>> = {
  postgres: {
    variable: 'DATABASE_URL',
    async open(url) {
      const pool = new pg.Pool({ connectionString: url });
      const db = pgDatabase(pool);
      await migrate(db, queueSchema);
      return postgresBroker<ProductEvents>(db, { listener: pgListener(pool), leaseMs: 2_000 });
    },
  },
  nats: {
    variable: 'NATS_URL',
    async open(url) {
      const { jetstream } = await import('@nats-io/jetstream');
      const { connect } = await import('@nats-io/transport-node');
      const connection = await connect({
        servers: url,
        pingInterval: 2_000,
        maxReconnectAttempts: -1,
        ignoreAuthErrorAbort: true,
      });
      return natsBroker<ProductEvents>(jetstream(connection), { leaseMs: 2_000 });
    },
  },
  mqtt: {
    variable: 'MQTT_URL',
    async open(url) {
      const { connect } = await import('mqtt');
      return mqttBroker<ProductEvents>((options) => connect(url, options), { leaseMs: 2_000 });
    },
  },
  kafka: {
    variable: 'KAFKA_BROKERS',
    async open(address) {
      return kafkaBroker<ProductEvents>(await kafkaClient(address.split(',')), { sessionTimeoutMs: 6_000 });
    },
  },
  sqs: {
    variable: 'AWS_REGION',
    // The SDK finds its credentials in the usual places.
    open: (region, name) => openSqs({ region }, { region }, name),
  },
  bullmq: {
    variable: 'REDIS_URL',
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
    variable: 'AMQP_URL',
    async open(url, name) {
      const { connect } = await import('amqplib');
      return rabbitmqBroker<ProductEvents>(() => connect(url), {
        exchange: `events-${name}`,
        leaseMs: 2_000,
      });
    },
  },
  redis: {
    variable: 'REDIS_URL',
    async open(url) {
      const { Redis } = await import('ioredis');
      return redisBroker<ProductEvents>(new Redis(url, { maxRetriesPerRequest: null }), { leaseMs: 2_000 });
    },
  },
};

export async function openSqs(
  sqs: SQSClientConfig,
  sns: SNSClientConfig,
  prefix: string,
): Promise<Connection> {
  const { SNSClient } = await import('@aws-sdk/client-sns');
  const { SQSClient } = await import('@aws-sdk/client-sqs');
  const { sqsBroker } = await import('@quorate/outbox-and-event-sync/sqs');
  return sqsBroker<ProductEvents>(
    { sqs: new SQSClient(sqs), sns: new SNSClient(sns) },
    { prefix, leaseMs: 3_000 },
  );
}
