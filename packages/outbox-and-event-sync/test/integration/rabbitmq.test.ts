import type { Broker } from '@quorate/outbox-and-event-sync';
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/outbox-and-event-sync/rabbitmq';
import { service } from '@quorate/testing';
import { connect } from 'amqplib-newest';
import { afterAll, expect, it } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';

const url = await service('rabbitmq');
const connection = await connect(url);
const channel = await connection.createChannel();
afterAll(() => connection.close());

const open = (options: RabbitmqBrokerOptions = {}): Broker =>
  rabbitmqBroker(() => connect(url), { exchange: newName(), onError: () => undefined, ...options });

it.each(['topic', 'direct', 'fanout', 'headers'] as const)(
  'a %s exchange gives a group its own topics, and not its dead letters',
  async (exchangeType) => {
    await using broker = open({ exchangeType });
    const group = newName();
    const seen: unknown[] = [];
    const dead: unknown[] = [];
    await broker.declare(['paid'], newName());
    await broker.subscribe([`${group}.dead`], `${group}.dead`, ({ payload }) => dead.push(payload));
    const handle = ({ payload }: { payload: unknown }): void => {
      seen.push(payload);
      if (payload === 'bad') throw new Error('never');
    };
    await broker.subscribe(['placed'], group, handle, { retry: { attempts: 1 } });
    await broker.publish([message('paid', 'a', 'other'), message('placed', 'a', 'bad')], NEVER);
    await expect.poll(() => dead).toContain('bad');
    await broker.publish([message('placed', 'a', 'last')], NEVER);
    await expect.poll(() => seen).toContain('last');
    expect({ seen, dead }).toEqual({ seen: ['bad', 'last'], dead: ['bad'] });
  },
);

it('says that a queue is full, and holds back the rest of the key', async () => {
  const queueArguments = { 'x-max-length': 1, 'x-overflow': 'reject-publish' };
  await using broker = open({ queueType: 'classic', queueArguments });
  await broker.declare(['placed'], newName());
  const outcomes = await broker.publish(
    [1, 2, 3].map((n) => message('placed', 'a', n)),
    NEVER,
  );
  expect(outcomes).toMatchObject(['published', { failed: { code: 'BROKER_REFUSED' } }, 'skipped']);
});

it('passes expired messages to a dead-letter exchange, with their ids', async () => {
  const exchange = newName();
  await using morgue = open({ exchange });
  const ids: string[] = [];
  await morgue.subscribe(['placed'], newName(), ({ id }) => ids.push(id));
  await using broker = open({ queueArguments: { 'x-message-ttl': 1, 'x-dead-letter-exchange': exchange } });
  await broker.declare(['placed'], newName());
  const sent = message('placed', 'a', 1);
  await broker.publish([sent], NEVER);
  await expect.poll(() => ids).toEqual([sent.id]);
});

it('gives a standby nothing before the member that closes has given its messages back', async () => {
  await using broker = open();
  const group = newName();
  const first = await broker.subscribe(['placed'], group, () => new Promise(() => undefined), {
    maxInFlight: 1,
  });
  await broker.publish(
    [1, 2, 3].map((n) => message('placed', 'a', n)),
    NEVER,
  );
  await expect.poll(() => first.inFlight).toBe(1);
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], group, ({ payload }) => seen.push(payload));
  await first.close({ drainMs: 100 });
  await expect.poll(() => seen).toHaveLength(3);
  expect(seen).toEqual([1, 2, 3]);
});

it('drops what nobody wants if it is told to', async () => {
  await using broker = open({ withoutSubscriber: 'drop' });
  expect(await broker.publish([message('placed', 'a', 1)], NEVER)).toEqual(['published']);
});

it('goes on after somebody deleted its exchange and its queue', async () => {
  const name = newName();
  await using broker = open({ exchange: name, queueType: 'classic' });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], name, ({ payload }) => seen.push(payload));
  await broker.publish([message('placed', 'a', 1)], NEVER);
  await channel.deleteExchange(name);
  await channel.deleteQueue(name);
  await expect.poll(() => broker.publish([message('placed', 'a', 2)], NEVER)).toEqual(['published']);
  await expect.poll(() => seen).toContain(2);
});
