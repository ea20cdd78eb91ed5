import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import type { Broker } from '@quorate/outbox-and-event-sync';
import { conformance } from '@quorate/outbox-and-event-sync/conformance';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { freshDatabase, isolated, service, type ServiceName } from '@quorate/testing';
import { connect as connectAmqp } from 'amqplib-newest';
import { Redis } from 'ioredis-newest';
import { connect as connectMqtt } from 'mqtt-newest';
import pg from 'pg';
import { describe, it } from 'vitest';
import { cuttingProxy } from './cutting-proxy.js';

interface Opened {
  readonly broker: Broker;
  readonly end?: () => unknown;
}

/** A broker over each client, as users configure it. */
const brokers = {
  rabbitmq: (url: string): Opened => ({ broker: rabbitmqBroker(() => connectAmqp(url), QUIET) }),
  redis(url: string, leaseMs: number): Opened {
    const redis = new Redis(url, { retryStrategy: () => 50, maxRetriesPerRequest: null });
    redis.on('error', () => undefined);
    return { broker: redisBroker(redis, { ...QUIET, leaseMs }), end: () => redis.disconnect() };
  },
  async nats(url: string, leaseMs: number): Promise<Opened> {
    const connection = await connectNats({ servers: url, maxReconnectAttempts: -1, reconnectTimeWait: 50 });
    return {
      broker: natsBroker(jetstream(connection), { ...QUIET, leaseMs }),
      end: () => connection.close(),
    };
  },
  mqtt: (url: string): Opened => ({
    broker: mqttBroker((options) => connectMqtt(url, options), {
      ...QUIET,
      // The server notices a lost connection at once.
      leaseMs: LEASE_MS.calm,
      member: `worker-${++members}`,
    }),
  }),
  async postgres(url: string, leaseMs: number): Promise<Opened> {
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
} satisfies Partial<Record<ServiceName, (url: string, leaseMs: number) => Opened | Promise<Opened>>>;

/** A lease that lapses brings copies, which only the checks with faults accept. Those wait for leases to end. */
const LEASE_MS = { calm: 30_000, faults: 2_000 };
let members = 0;
const QUIET = { onError: () => undefined };
/** The settings by which a server keeps its messages when it is killed. */
const SETTINGS: Partial<Record<ServiceName, Record<string, string>>> = {
  redis: { appendonly: 'yes', appendfsync: 'always' },
  mqtt: { persistence: 'true' },
};

for (const name of Object.keys(brokers) as (keyof typeof brokers)[]) {
  conformance({
    name: `a broker over ${name} conforms`,
    runner: { describe, it },
    timeoutMs: 200_000,
    async setup({ alone, faults }) {
      const server = alone ? await isolated(name, { settings: SETTINGS[name] ?? {} }) : undefined;
      const database = name === 'postgres' && !alone ? await freshDatabase('postgres') : undefined;
      const proxy = await cuttingProxy(server?.url ?? database?.url ?? (await service(name)));
      const opened: Opened[] = [];
      return {
        async open() {
          const one = await brokers[name](proxy.url, faults ? LEASE_MS.faults : LEASE_MS.calm);
          opened.push(one);
          return one.broker;
        },
        async kill() {
          // Mosquitto writes its messages to disk now and then, and when it is asked to end: a kill loses the others.
          if (server !== undefined && name === 'mqtt') process.kill(server.pid, 'SIGTERM');
          else await server?.kill();
        },
        restart: async () => server?.restart(),
        cut: proxy.cut,
        async close() {
          for (const { end } of opened) await end?.();
          await proxy.close();
          await database?.drop();
          await server?.stop();
        },
      };
    },
  });
}
