import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import type { Broker } from '@quorate/outbox-and-event-sync';
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/outbox-and-event-sync/rabbitmq';
import { deferred } from '@quorate/runtime';
import { isolated, service } from '@quorate/testing';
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

it('keeps the id when one full queue makes it repeat a message for all queues', async () => {
  const exchange = newName();
  const queueArguments = { 'x-max-length': 1, 'x-overflow': 'reject-publish' };
  await using full = open({ exchange, queueType: 'classic', queueArguments });
  await full.declare(['placed'], newName());
  await full.publish([message('placed', 'a', 1)], NEVER);
  await using broker = open({ exchange });
  const ids: string[] = [];
  await broker.subscribe(['placed'], newName(), ({ id }) => ids.push(id));
  const sent = message('placed', 'a', 2);
  for (let attempt = 0; attempt < 2; attempt++)
    expect(await broker.publish([sent], NEVER)).toMatchObject([{ failed: { code: 'BROKER_REFUSED' } }]);
  await expect.poll(() => ids).toEqual([sent.id, sent.id]);
});

it('goes on consuming while a memory alarm holds its publishing up', async () => {
  await using server = await isolated('rabbitmq');
  // The server's environment has its name, its port mapper and the folder of its cookie.
  const variables = readFileSync(`/proc/${server.pid}/environ`, 'utf8').split('\0').slice(0, -1);
  const allowMemory = (share: string) =>
    promisify(execFile)('env', [
      ...variables,
      '/usr/lib/rabbitmq/bin/rabbitmqctl',
      'set_vm_memory_high_watermark',
      share,
    ]);
  const blocked = deferred<unknown>();
  await using broker = rabbitmqBroker(async () => (await connect(server.url)).on('blocked', blocked.resolve));
  const seen: unknown[] = [];
  await broker.subscribe(
    ['placed'],
    'mailer',
    ({ payload }) => blocked.promise.then(() => seen.push(payload)),
    { maxInFlight: 1 },
  );
  await broker.publish(
    [1, 2, 3].map((n) => message('placed', 'a', n)),
    NEVER,
  );

  await allowMemory('0');
  // A connection is blocked by the first message that it publishes after it has heard of the alarm.
  const held: Promise<unknown>[] = [];
  await expect
    .poll(() => {
      held.push(broker.publish([message('placed', 'b', 0)], NEVER));
      return seen.slice(0, 3);
    })
    .toEqual([1, 2, 3]);
  await allowMemory('0.4');
  expect(new Set((await Promise.all(held)).flat())).toEqual(new Set(['published']));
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
