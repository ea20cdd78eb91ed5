// Through each broker: relay and subscription against the broker's own client without an outbox. The client sends 500 durable
// messages at a time and waits for their confirmations; it receives with acknowledgements, and keeps no order.
import type { Socket } from 'node:net';
import { AckPolicy, jetstream, jetstreamManager, RetentionPolicy } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { type Broker, createRelay, type PublishBatch } from '@quorate/outbox-and-event-sync';
import { bullmqPublisher } from '@quorate/outbox-and-event-sync/bullmq';
import { kafkaBroker, kafkajsClient } from '@quorate/outbox-and-event-sync/kafka';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { isolated, startKafka } from '@quorate/testing';
import { median, ratio, readable, reportTable } from '@quorate/testing/bench';
import { connect as connectAmqp } from 'amqplib';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import kafkajs from 'kafkajs';
import { connect as connectMqtt, connectAsync } from 'mqtt';
import {
  BATCH,
  type Consumer,
  type Contender,
  db,
  drainRate,
  fill,
  interleaved,
  ours,
  PAYLOAD,
  perSecond,
  raw,
  scaled,
} from './stage.js';

const COUNT = scaled(5_000);
const body = (): string => JSON.stringify(PAYLOAD);
const parsing =
  (handled: () => void) =>
  (text: unknown): void => {
    JSON.parse(String(text));
    handled();
  };

async function relayRate(publish: PublishBatch): Promise<number> {
  const relay = ours((counted) => createRelay({ db, publish: counted }), undefined, publish);
  await fill(relay, COUNT);
  return drainRate(relay.consume, COUNT);
}

async function compare(
  client: Contender,
  publish: PublishBatch,
  consume: Consumer,
): Promise<Record<string, string>> {
  const { sent, received, relayed, handled } = await interleaved(3, {
    sent: () => perSecond(COUNT, () => fill(client, COUNT)),
    received: () => drainRate(client.consume, COUNT),
    relayed: () => relayRate(publish),
    handled: () => drainRate(consume, COUNT),
  });
  const inSeries = (a: number[], b: number[]): number[] =>
    a.map((rate, round) => 1 / (1 / rate + 1 / (b[round] ?? 0)));
  return {
    publishing: ratio(relayed, sent).toFixed(2),
    consuming: ratio(handled, received).toFixed(2),
    both: ratio(inSeries(relayed, handled), inSeries(sent, received)).toFixed(2),
    'consuming, per second': readable(median(handled)),
    'client, per second': readable(median(inSeries(sent, received))),
    'both, per second': readable(median(inSeries(relayed, handled))),
  };
}

async function through(broker: Broker, client: Contender): Promise<Record<string, string>> {
  await broker.declare(['bench'], 'group');
  return compare(client, broker.publish, async (handled) => {
    const subscription = await broker.subscribe(['bench'], 'group', handled);
    return () => subscription.close();
  }).finally(() => broker.close());
}

const BROKERS: Record<string, () => Promise<Record<string, string>>> = {
  async rabbitmq() {
    await using server = await isolated('rabbitmq');
    const connection = await connectAmqp(server.url, { noDelay: true });
    const channel = await connection.createConfirmChannel();
    await channel.assertQueue('raw', { arguments: { 'x-queue-type': 'quorum' } });
    await channel.prefetch(BATCH);
    return await through(
      rabbitmqBroker(() => connectAmqp(server.url, { noDelay: true })),
      {
        send(keys) {
          keys.forEach(() => channel.sendToQueue('raw', Buffer.from(body()), { persistent: true }));
          return channel.waitForConfirms();
        },
        async consume(handled) {
          const { consumerTag } = await channel.consume('raw', (message) => {
            if (message === null) return;
            parsing(handled)(message.content);
            channel.ack(message);
          });
          return () => channel.cancel(consumerTag);
        },
      },
    ).finally(() => connection.close());
  },
  async nats() {
    await using server = await isolated('nats');
    const connection = await connectNats({ servers: server.url });
    const [client, manager] = [jetstream(connection), await jetstreamManager(connection)];
    await manager.streams.add({ name: 'raw', subjects: ['raw'], retention: RetentionPolicy.Interest });
    await manager.consumers.add('raw', { durable_name: 'group', ack_policy: AckPolicy.Explicit });
    const consumer = await client.consumers.get('raw', 'group');
    return await through(natsBroker(client), {
      send: (keys) => Promise.all(keys.map(() => client.publish('raw', body()))),
      async consume(handled) {
        const messages = await consumer.consume({
          max_messages: BATCH,
          callback(message) {
            parsing(handled)(message.string());
            message.ack();
          },
        });
        return () => messages.close();
      },
    }).finally(() => connection.close());
  },
  async redis() {
    await using server = await isolated('redis', { settings: { appendonly: 'yes' } });
    const redis = new Redis(server.url);
    await redis.xgroup('CREATE', 'raw', 'group', '0', 'MKSTREAM');
    return await through(redisBroker(redis), {
      send: (keys) => redis.pipeline(keys.map((key) => ['xadd', 'raw', '*', key, body()])).exec(),
      async consume(handled) {
        for (;;) {
          const read: unknown = await redis.xreadgroup(
            'GROUP',
            'group',
            'one',
            'COUNT',
            BATCH,
            'STREAMS',
            'raw',
            '>',
          );
          const entries = (read as [string, [string, string[]][]][] | null)?.[0]?.[1];
          if (entries === undefined) return () => {};
          for (const [, fields] of entries) parsing(handled)(fields[1]);
          await redis.xack('raw', 'group', ...entries.map(([id]) => id));
        }
      },
    }).finally(() => redis.quit());
  },
  async mqtt() {
    // With Nagle's algorithm in the server, the last confirmations of each batch wait 40 ms for a delayed ACK.
    await using server = await isolated('mqtt', {
      settings: { max_queued_messages: '0', set_tcp_nodelay: 'true' },
    });
    const session = {
      protocolVersion: 5,
      clientId: 'raw',
      clean: false,
      properties: { sessionExpiryInterval: 600, receiveMaximum: BATCH },
    } as const;
    const first = await connectAsync(server.url, session);
    await first.subscribeAsync('raw', { qos: 1 });
    await first.endAsync();
    const sender = await connectAsync(server.url, { protocolVersion: 5 });
    (sender.stream as Socket).setNoDelay();
    return await through(
      mqttBroker((options) => connectMqtt(server.url, options)),
      {
        send: (keys) => Promise.all(keys.map(() => sender.publishAsync('raw', body(), { qos: 1 }))),
        consume(handled) {
          const receiver = connectMqtt(server.url, session).on('message', (_, bytes) =>
            parsing(handled)(bytes),
          );
          (receiver.stream as Socket).setNoDelay();
          return Promise.resolve(() => receiver.endAsync());
        },
      },
    ).finally(() => sender.endAsync());
  },
  async kafka() {
    await using server = await startKafka();
    if (server.isMock) return {};
    const kafka = new kafkajs.Kafka({ brokers: server.brokers, logLevel: kafkajs.logLevel.NOTHING });
    const [admin, producer] = [kafka.admin(), kafka.producer()];
    await Promise.all([admin.connect(), producer.connect()]);
    await admin.createTopics({ topics: [{ topic: 'raw' }, { topic: 'bench' }], waitForLeaders: false });
    // The first group makes the server create its topic of offsets.
    await retry(systemRuntime, () => admin.fetchOffsets({ groupId: 'raw' }), { attempts: 20 });
    await admin.disconnect();
    return await through(kafkaBroker(kafkajsClient(kafka)), {
      send: (keys) => producer.send({ topic: 'raw', messages: keys.map((key) => ({ key, value: body() })) }),
      async consume(handled) {
        const consumer = kafka.consumer({ groupId: 'raw', maxWaitTimeInMs: 100 });
        await consumer.connect();
        await consumer.subscribe({ topic: 'raw', fromBeginning: true });
        await consumer.run({
          eachMessage({ message }) {
            parsing(handled)(message.value);
            return Promise.resolve();
          },
        });
        return () => consumer.disconnect();
      },
    }).finally(() => producer.disconnect());
  },
  async bullmq() {
    await using server = await isolated('redis', { settings: { appendonly: 'yes' } });
    const connection = { url: server.url };
    const queue = new Queue('bench', { connection });
    const consume: Consumer = (handled) => {
      const worker = new Worker('bench', () => Promise.resolve().then(handled), {
        connection,
        concurrency: 100,
      });
      return Promise.resolve(() => worker.close());
    };
    const send: Contender['send'] = (keys) => queue.addBulk(keys.map((name) => ({ name, data: PAYLOAD })));
    return await compare({ send, consume }, bullmqPublisher(queue), consume).finally(() => queue.close());
  },
  async postgres() {
    await migrate(db, queueSchema);
    return through(postgresBroker(db), raw);
  },
};

/** `BROKERS=nats,redis` chooses some. */
export async function brokers(): Promise<void> {
  const rows: Record<string, Record<string, string>> = {};
  for (const name of process.env['BROKERS']?.split(',') ?? Object.keys(BROKERS))
    rows[name] = (await BROKERS[name]?.()) ?? {};
  reportTable(`Share of the rate of the broker's own client, ${COUNT} messages`, rows);
}
