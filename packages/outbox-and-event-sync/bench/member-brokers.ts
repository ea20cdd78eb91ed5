// The brokers of the benchmark of members, each with the client that a service would give it.
import type { Broker } from '@quorate/outbox-and-event-sync';
import { kafkaBroker, kafkajsClient } from '@quorate/outbox-and-event-sync/kafka';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { pgDatabase } from '@quorate/sql/pg';
import type { ConsumerConfig, ProducerConfig } from 'kafkajs';
import { leaderLast } from '../../brokers/test/integration/kafka-leader.js';

export const LEASE_MS = 4_000;
const options = { leaseMs: LEASE_MS, onError: (): undefined => undefined };

/** The clients end with their process. */
export const OPEN = {
  async postgres(url: string): Promise<Broker> {
    const { default: pg } = await import('pg');
    return postgresBroker(pgDatabase(new pg.Pool({ connectionString: url })), options);
  },
  async redis(url: string): Promise<Broker> {
    const { Redis } = await import('ioredis');
    return redisBroker(new Redis(url, { lazyConnect: true }), options);
  },
  async nats(url: string): Promise<Broker> {
    const { jetstream } = await import('@nats-io/jetstream');
    const { connect } = await import('@nats-io/transport-node');
    return natsBroker(jetstream(await connect({ servers: url })), options);
  },
  async rabbitmq(url: string): Promise<Broker> {
    const { connect } = await import('amqplib');
    return rabbitmqBroker(() => connect(url), options);
  },
  async mqtt(url: string): Promise<Broker> {
    const { connect } = await import('mqtt');
    return mqttBroker((given) => connect(url, given), options);
  },
  async kafka(url: string): Promise<Broker> {
    const { Kafka, logLevel } = (await import('kafkajs')).default;
    const kafka = new Kafka({ brokers: [url], logLevel: logLevel.NOTHING });
    const client = kafkajsClient({
      producer: (config: ProducerConfig) => kafka.producer(config),
      consumer: (config: ConsumerConfig) =>
        kafka.consumer({ ...config, partitionAssigners: (config.partitionAssigners ?? []).map(leaderLast) }),
    });
    return kafkaBroker(client, { sessionTimeoutMs: LEASE_MS, onError: options.onError });
  },
};
