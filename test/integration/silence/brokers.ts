import { connect as connectSocket } from 'node:net';
import { jetstream } from '@nats-io/jetstream';
import type { Broker, BrokerOptions, Message } from '@quorate/outbox-and-event-sync';
import { kafkaBroker, kafkajsClient } from '@quorate/outbox-and-event-sync/kafka';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { hintsOf } from '@quorate/sql/internal';
import { service } from '@quorate/testing';
import { awsAddress, awsSettings } from '@quorate/testing/aws';
import { connect as connectAmqp } from 'amqplib';
import { Redis } from 'ioredis';
import kafkajs from 'kafkajs';
import { connect as connectMqtt } from 'mqtt';
import { loginOf, natsAt } from '../../silence/clients.js';
import type { Row, Site } from '../../silence/row.js';

type Side = 'publisher' | 'subscriber';
type Open = (site: Site, url: string, options: BrokerOptions, side: Side) => Broker | Promise<Broker>;

const AWS_SERVICE = { publisher: 'sns', subscriber: 'sqs' } as const;

/** The clients have the settings of the manual. */
const BROKERS = {
  async postgres({ db, directDb, directUrl, leaseMs }, url, options) {
    await migrate(directDb(), queueSchema);
    return postgresBroker(url === directUrl ? directDb() : db(), { ...options, leaseMs });
  },
  redis: ({ name, leaseMs }, url, options) =>
    redisBroker(new Redis(url, { lazyConnect: true }), { ...options, prefix: name, leaseMs }),
  nats: async ({ name, leaseMs, defer }, url, options) =>
    natsBroker(jetstream(await natsAt(url, defer)), { ...options, stream: name, leaseMs }),
  mqtt: ({ name, leaseMs }, url, options) =>
    mqttBroker((settings) => connectMqtt(url, settings), { ...options, prefix: name, leaseMs }),
  rabbitmq: ({ name, leaseMs }, url, options) =>
    rabbitmqBroker(() => connectAmqp(`${url}?heartbeat=2`), {
      ...options,
      exchange: name,
      leaseMs,
      queueType: 'classic',
    }),
  kafka({ directUrl, leaseMs }, url, options) {
    // Clients go to the address that the server names, so each socket is led to the relay.
    const socketFactory = ({ onConnect }: { onConnect: () => void }) =>
      connectSocket(Number(url.split(':').at(-1)), '127.0.0.1', onConnect);
    const login = loginOf(url);
    const kafka = new kafkajs.Kafka({
      brokers: [directUrl],
      requestTimeout: 5_000,
      logLevel: kafkajs.logLevel.NOTHING,
      socketFactory,
      ...(login && { sasl: { mechanism: 'plain', ...login } }),
    });
    return kafkaBroker(kafkajsClient(kafka), { ...options, sessionTimeoutMs: leaseMs });
  },
  async sqs({ directUrl, leaseMs, defer }, url, options, side) {
    const { SNSClient } = await import('@aws-sdk/client-sns');
    const { SQSClient } = await import('@aws-sdk/client-sqs');
    const { sqsBroker } = await import('@quorate/outbox-and-event-sync/sqs');
    // AWS has a host for each service, and the relay leads to the one that this side works with.
    const address = await service('sqs');
    const settings = (name: 'sqs' | 'sns') =>
      awsSettings(address, name, url !== directUrl && name === AWS_SERVICE[side] ? url : undefined);
    const clients = { sqs: new SQSClient(settings('sqs')), sns: new SNSClient(settings('sns')) };
    for (const client of Object.values(clients)) defer(() => client.destroy());
    return sqsBroker(clients, { ...options, prefix: 'quorate-test', leaseMs });
  },
} satisfies Record<string, Open>;

/** One side is behind the relay, and the other on the server itself. */
export function row(
  server: keyof typeof BROKERS,
  side: Side,
  partitioned = false,
  open: Open = BROKERS[server],
): Row {
  return {
    parts:
      side === 'publisher'
        ? ['Broker', 'BrokerDriver']
        : ['Subscription', 'DriverConsumer', 'GroupMember', 'MemberPort'],
    backend: server,
    server: server === 'sqs' ? async () => awsAddress(await service('sqs'), AWS_SERVICE[side]) : server,
    ...(side === 'subscriber' && { takeover: {} }),
    // Each rebalance takes a session, and the client has its own time-outs.
    ...(server === 'kafka' && { slow: true, toldWithinMs: 10_000, backWithinMs: 40_000 }),
    // The emulator takes long to install, and serves one request at a time.
    ...(server === 'sqs' && { slow: true }),
    async start(site) {
      const { name, copy, timeoutMs, tell, defer } = site;
      const near = await open(site, site.url, { timeoutMs, onError: tell }, side);
      const far = await open(site, site.directUrl, { onError() {} }, side);
      const ended = new AbortController();
      defer(() => (ended.abort(), far.close({ drainMs: 0 })));
      const [publisher, subscriber] = side === 'publisher' ? [near, far] : [far, near];
      const seen = new Set<unknown>();
      const subscribe = () =>
        subscriber.subscribe([name], name, ({ payload }) => seen.add(payload), { partitioned });
      // On a busy machine the short deadline can pass before any fault.
      await retry(systemRuntime, subscribe, { attempts: 20, maxMs: 1_000 });
      let count = 0;
      return {
        health: () => near.health(),
        close: (options) => (ended.abort(), near.close(options)),
        work() {
          const id = `${copy}-${++count}`;
          const message = { id, topic: name, key: id, payload: id, headers: {}, createdAt: 0 } as Message;
          const publish = async () => {
            const [outcome] = await publisher.publish([message], ended.signal);
            if (outcome !== 'published') throw new Error('not published', { cause: outcome });
          };
          const again = { attempts: Infinity, maxMs: 500, signal: ended.signal };
          // The next cut must find the publisher's connection idle. If it is busy, the next message takes a new one and meets no silence.
          let isIdle = false;
          retry(systemRuntime, publish, { ...again, ...(side === 'publisher' && { onRetry: tell }) })
            .then(async () => {
              if (server === 'postgres') await hintsOf(site.db())?.flush();
              isIdle = true;
            })
            .catch(() => {});
          return Promise.resolve(() => isIdle && seen.has(id));
        },
      };
    },
  };
}

export const rows: Row[] = [
  ...(Object.keys(BROKERS) as (keyof typeof BROKERS)[]).flatMap((server) => [
    row(server, 'publisher'),
    row(server, 'subscriber'),
  ]),
  { ...row('rabbitmq', 'subscriber', true), parts: ['Mailbox'] },
];
