// @tier slow
// Round trips of publishing and receiving, counted at the calls of the client. The clock stands still, so no lease is renewed.
import type { Broker, BrokerOptions } from '@quorate/brokers';
import { mqttBroker } from '@quorate/brokers/mqtt';
import { natsBroker } from '@quorate/brokers/nats';
import { postgresBroker, queueSchema } from '@quorate/brokers/postgres';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { redisBroker } from '@quorate/brokers/redis';
import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase, service } from '@quorate/testing';
import { connect as connectAmqp } from 'amqplib';
import { Redis } from 'ioredis';
import { connect as connectMqtt } from 'mqtt';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { NEVER, newName, placed } from './broker-messages.js';

type Method = (...args: unknown[]) => unknown;

/** Counts round trips in a row: requests that wait for their answers side by side count as one. */
class Trips {
  /**
   * A request counts for the work during which it was sent. An MQTT server sends the messages of a session before it answers
   * the subscription, so that answer can arrive during the next work.
   */
  #current = { inRow: 0 };

  /** Counts the calls of methods, which answer by a promise or by their last argument. */
  watch<T extends object>(target: T, ...names: string[]): T {
    const methods = target as Record<string, Method>;
    for (const name of names) {
      const original = methods[name]?.bind(target) ?? expect.fail(name);
      methods[name] = (...args) => {
        const count = this.#current;
        const own = count.inRow + 1;
        const answered = () => void (count.inRow = Math.max(count.inRow, own));
        const last = args.at(-1);
        if (typeof last === 'function')
          return original(
            ...args.slice(0, -1),
            (...answer: unknown[]) => (answered(), (last as Method)(...answer)),
          );
        const answer = original(...args);
        void Promise.resolve(answer).then(answered, answered);
        return answer;
      };
    }
    return target;
  }

  async of(work: () => Promise<unknown>): Promise<number> {
    const count = (this.#current = { inRow: 0 });
    await work();
    return count.inRow;
  }
}

const LEASE = { leaseMs: 900_000 };
const brokers: Record<string, (trips: Trips, options: BrokerOptions) => Promise<Broker>> = {
  async postgres(trips, options) {
    const database = await freshDatabase('postgres');
    const pool = new pg.Pool({ connectionString: database.url }).on('error', () => undefined);
    onTestFinished(() => pool.end().then(() => database.drop()));
    pool.on('connect', (client) => trips.watch(client, 'query'));
    await migrate(pgDatabase(pool), queueSchema);
    return postgresBroker(pgDatabase(pool), { ...options, ...LEASE });
  },
  async redis(trips, options) {
    const redis = new Redis(await service('redis'), { lazyConnect: true });
    const duplicate = redis.duplicate.bind(redis);
    redis.duplicate = (given) => trips.watch(duplicate(given), 'sendCommand');
    return redisBroker(redis, { ...options, ...LEASE, prefix: newName() });
  },
  async nats(trips, options) {
    const connection = await connectNats({ servers: await service('nats') });
    onTestFinished(() => connection.close());
    const client = jetstream(trips.watch(connection, 'request'), { timeout: 60_000 });
    const get = client.consumers.get.bind(client.consumers);
    client.consumers.get = async (...names) => trips.watch(await get(...names), 'fetch');
    return natsBroker(client, { ...options, ...LEASE, stream: newName() });
  },
  async rabbitmq(trips, options) {
    const url = await service('rabbitmq');
    const open = async () => {
      const connection = await connectAmqp(url);
      const channel = trips.watch(await connection.createConfirmChannel(), 'publish', 'rpc');
      return Object.assign(connection, { createConfirmChannel: () => Promise.resolve(channel) });
    };
    return rabbitmqBroker(open, { ...options, exchange: newName() });
  },
  async mqtt(trips, options) {
    const url = await service('mqtt');
    const open = (given: object) => trips.watch(connectMqtt(url, given), 'publishAsync', 'subscribeAsync');
    return mqttBroker(open, { ...options, ...LEASE, prefix: newName() });
  },
};

it.for([
  ['postgres', { manyKeys: 1, oneKey: 1 }, 2],
  ['redis', { manyKeys: 1, oneKey: 1 }, 2],
  ['nats', { manyKeys: 1, oneKey: 5 }, 1],
  ['rabbitmq', { manyKeys: 1, oneKey: 5 }, 0],
  ['mqtt', { manyKeys: 1, oneKey: 5 }, 0],
] as const)('on %s', async ([kind, publishing, forEachRead]) => {
  const trips = new Trips();
  const runtime = createVirtualRuntime({ seed: 1 });
  await using broker = (await brokers[kind]?.(trips, { runtime })) ?? expect.fail(kind);
  const group = newName();
  await broker.declare(['placed'], group, { orderBy: 'none' });
  await broker.publish(placed(1), NEVER);
  // The list of NATS's consumers is old now.
  await runtime.advance(1_000);
  expect({
    manyKeys: await trips.of(() => broker.publish(placed(14), NEVER)),
    oneKey: await trips.of(() => broker.publish(placed(5, 'a'), NEVER)),
  }).toEqual(publishing);

  // Four reads of 20 messages. The handlers of each end together, once all are there.
  await broker.publish(placed(60), NEVER);
  const gates = [0, 1, 2, 3].map(() => deferred());
  let begun = 0;
  const subscription = await broker.subscribe(
    ['placed'],
    group,
    () => gates[Math.floor(begun++ / 20)]?.promise,
    {
      orderBy: 'none',
      concurrency: 20,
      maxInFlight: 20,
    },
  );
  await expect.poll(() => begun).toBe(20);
  const receiving = await trips.of(async () => {
    for (const [read, gate] of gates.slice(0, 3).entries()) {
      gate.resolve();
      await expect.poll(() => begun).toBe(20 * (read + 2));
    }
  });
  gates[3]?.resolve();
  await subscription.close();
  expect(receiving).toBe(3 * forEachRead);
});
