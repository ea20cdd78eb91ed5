// A broker over each client, as users configure it. Only the client that is asked for is loaded.
import type { Broker } from '@quorate/brokers';
import { mqttBroker } from '@quorate/brokers/mqtt';
import { natsBroker } from '@quorate/brokers/nats';
import { postgresBroker, queueSchema } from '@quorate/brokers/postgres';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { redisBroker } from '@quorate/brokers/redis';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';

export interface Opened {
  readonly broker: Broker;
  readonly end?: () => unknown;
}

const QUIET = { onError: () => undefined };
let members = 0;

export const brokers = {
  async rabbitmq(url: string, leaseMs: number): Promise<Opened> {
    const { connect } = await import('amqplib');
    return { broker: rabbitmqBroker(() => connect(url), { ...QUIET, leaseMs }) };
  },
  async redis(url: string, leaseMs: number): Promise<Opened> {
    const { Redis } = await import('ioredis');
    const redis = new Redis(url, { retryStrategy: () => 50, maxRetriesPerRequest: null });
    redis.on('error', () => undefined);
    return { broker: redisBroker(redis, { ...QUIET, leaseMs }), end: () => redis.disconnect() };
  },
  async redisCluster(url: string, leaseMs: number): Promise<Opened> {
    const { Cluster } = await import('ioredis');
    const redis = new Cluster([url]).on('error', () => undefined);
    return {
      broker: redisBroker(redis, { ...QUIET, leaseMs, prefix: '{shop}' }),
      end: () => redis.disconnect(),
    };
  },
  async nats(url: string, leaseMs: number): Promise<Opened> {
    const { jetstream } = await import('@nats-io/jetstream');
    const { connect } = await import('@nats-io/transport-node');
    const connection = await connect({
      servers: url.split(','),
      maxReconnectAttempts: -1,
      reconnectTimeWait: 50,
    });
    return {
      broker: natsBroker(jetstream(connection), { ...QUIET, leaseMs }),
      end: () => connection.close(),
    };
  },
  async mqtt(url: string, leaseMs: number): Promise<Opened> {
    const { connect } = await import('mqtt');
    const options = { ...QUIET, leaseMs, awaitSave: true, member: `worker-${++members}` };
    return { broker: mqttBroker((given) => connect(url, given), options) };
  },
  async postgres(url: string, leaseMs: number): Promise<Opened> {
    const { default: pg } = await import('pg');
    const pool = new pg.Pool({ connectionString: url });
    pool.on('error', () => undefined);
    const db = pgDatabase(pool);
    await migrate(db, queueSchema);
    const listener = pgListener(pool);
    return {
      broker: postgresBroker(db, { ...QUIET, listener, leaseMs }),
      async end() {
        await listener.close();
        await pool.end();
      },
    };
  },
};
