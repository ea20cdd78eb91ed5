import type { Broker } from '@quorate/outbox-and-event-sync';
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/outbox-and-event-sync/rabbitmq';
import { service } from '@quorate/testing';
import { connect } from 'amqplib-newest';
import { expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName, placed } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';

const url = await service('rabbitmq');
const open = (options: RabbitmqBrokerOptions = {}, address = url): Broker =>
  rabbitmqBroker(() => connect(address, { noDelay: true }), {
    exchange: newName(),
    onError: () => undefined,
    ...options,
  });

it('carries headers whose names mean something to RabbitMQ or to the broker', async () => {
  await using broker = open();
  const names = ['CC', 'BCC', 'topic', 'quorate-key', 'x-delivery-count', 'quorate-header-CC', 'tenant'];
  const headers = Object.fromEntries(names.map((name) => [name, `my ${name}`]));
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], newName(), (one) => one.key === 'a' && seen.push(one));
  const outcomes = await broker.publish([{ ...message('placed', 'a', 0), headers }, ...placed(1)], NEVER);
  expect(outcomes).toEqual(['published', 'published']);
  await expect.poll(() => seen).toEqual([expect.objectContaining({ topic: 'placed', headers })]);
});

// No user may configure names that begin with `amq.`.
it.each([
  ['a queue', {}, 'amq.mailer'],
  ['an exchange', { exchange: 'amq.mine' }, newName()],
])('says that access to %s is denied', async (_, options, group) => {
  await using broker = open(options);
  await expect(broker.declare(['placed'], group)).rejects.toMatchObject({
    code: 'BROKER_REFUSED',
    message: expect.stringMatching(/needs the permissions.*ACCESS_REFUSED/) as string,
  });
});

// As after `consumer_timeout`, with which the server ends the channel.
it('goes on counting the attempts of a message that comes again on a new channel', async () => {
  const proxy = await cuttingProxy(url, () => false);
  onTestFinished(() => proxy.close());
  const [exchange, group] = [newName(), newName()];
  await using direct = open({ exchange });
  await using broker = open({ exchange }, proxy.url);
  const counts: number[] = [];
  await broker.subscribe(
    ['placed'],
    group,
    async ({ attempts }, signal) => {
      counts.push(attempts);
      if (counts.length === 3) {
        proxy.cut();
        await expect.poll(() => signal.aborted).toBe(true);
      }
      throw new Error('the mail server is down');
    },
    { retry: { attempts: 4, minMs: 1, maxMs: 1 } },
  );
  const letters: unknown[] = [];
  await direct.subscribe([`${group}.dead`], `${group}.dead`, ({ payload }) => letters.push(payload));
  await direct.publish(placed(1), NEVER);
  await expect.poll(() => letters).toEqual([0]);
  expect(counts.slice(0, 2)).toEqual([0, 1]);
  expect(counts.slice(2).filter((count) => count < 2)).toEqual([]);
});

it('browses more dead letters than it holds at first, and leaves them in their order', async () => {
  const group = newName();
  await using broker = open({ exchange: newName() });
  await broker.subscribe(['placed'], group, () => Promise.reject(new Error('broken')), {
    retry: { attempts: 1 },
  });
  await broker.publish(placed(140), NEVER);
  const [admin, letters] = [broker.group(group), broker.group(`${group}.dead`)];
  await expect.poll(() => letters.lag([`${group}.dead`])).toBe(140);
  const ids = (await admin.listDead({ limit: 200 })).map(({ id }) => id);
  expect(new Set(ids).size).toBe(140);
  expect(await admin.redrive({ id: ids[135] })).toBe(1);
  await expect.poll(() => letters.lag([`${group}.dead`])).toBe(140);
  expect((await admin.listDead({ limit: 200 })).map(({ id }) => id)).toEqual([
    ...ids.toSpliced(135, 1),
    ids[135],
  ]);
});
