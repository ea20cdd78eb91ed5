import type { Broker, ReceivedMessage } from '@quorate/brokers';
import { natsBroker } from '@quorate/brokers/nats';
import { redisBroker } from '@quorate/brokers/redis';
import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { service } from '@quorate/testing';
import { Redis } from 'ioredis';
import { expect, it, onTestFinished } from 'vitest';
import { newName } from './broker-messages.js';

const options = { leaseMs: 60_000, onError: () => undefined };

/** Subscribes to the topic `t`, and collects its dead letters by their ids. */
async function deadLetters(broker: Broker): Promise<() => ReceivedMessage[]> {
  const byId = new Map<string, ReceivedMessage>();
  await broker.subscribe(['t'], 'mailer', () => undefined);
  await broker.subscribe(['mailer.dead'], 'mailer.dead', (letter) => byId.set(letter.id, letter));
  return () => [...byId.values()];
}

it('a payload that is not JSON reaches the subscriber of the dead letters as text', async () => {
  const redis = new Redis(await service('redis'));
  onTestFinished(() => redis.disconnect());
  const prefix = newName();
  await using broker = redisBroker(redis, { prefix, ...options });
  const letters = await deadLetters(broker);
  await redis.xadd(`${prefix}:topic:t`, '*', 'id', 'm', 'key', 'k', 'payload', '<order id="7"/>');
  const headers = { 'dead-letter-payload': 'text', 'dead-letter-topic': 't' };
  await expect.poll(letters).toMatchObject([{ id: 'm', key: 'k', payload: '<order id="7"/>', headers }]);
});

it('equal messages without an id reach it with an id each', async () => {
  const connection = await connectNats({ servers: await service('nats') });
  onTestFinished(() => connection.close());
  const client = jetstream(connection, { timeout: 60_000 });
  const stream = newName();
  await using broker = natsBroker(client, { stream, ...options });
  const letters = await deadLetters(broker);
  await client.publish(`${stream}.t`, 'hello');
  await client.publish(`${stream}.t`, 'hello');
  await expect.poll(letters).toMatchObject([{ payload: 'hello' }, { payload: 'hello' }]);
});
