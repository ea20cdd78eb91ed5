// @tier slow
import type { Broker } from '@quorate/brokers';
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/brokers/rabbitmq';
import { service } from '@quorate/testing';
import { connect } from 'amqplib';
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

it('leaves dead letters in their order, however many a list shows', async () => {
  const group = newName();
  await using broker = open({ exchange: newName() });
  await broker.subscribe(['placed'], group, () => Promise.reject(new Error('broken')), {
    retry: { attempts: 1 },
  });
  await broker.publish(placed(20), NEVER);
  const [admin, letters] = [broker.group(group), broker.group(`${group}.dead`)];
  await expect.poll(() => letters.lag([`${group}.dead`])).toBe(20);
  const ids = (await admin.listDead()).map(({ id }) => id);
  expect(new Set(ids).size).toBe(20);
  expect(await admin.listDead({ limit: 2 })).toMatchObject([{ id: ids[0] }, { id: ids[1] }]);
  expect(await admin.redrive({ id: ids[15] })).toBe(1);
  await expect.poll(() => letters.lag([`${group}.dead`])).toBe(20);
  expect((await admin.listDead()).map(({ id }) => id)).toEqual([...ids.toSpliced(15, 1), ids[15]]);
});

/** Consumers with these windows take what they can, one after the other, and leave. Returns what the last one got. */
async function takeAndLeave(queue: string, ...windows: number[]): Promise<number[]> {
  const connection = await connect(url, { noDelay: true });
  onTestFinished(() => connection.close());
  let taken: number[] = [];
  for (const window of windows) {
    const channel = await connection.createChannel();
    await channel.prefetch(window);
    const own: number[] = (taken = []);
    await channel.consume(queue, (one) => own.push(Number(one?.content.toString())));
    await expect.poll(() => own, { interval: 5 }).toHaveLength(window);
    await channel.close();
  }
  return taken;
}

it.for([
  [[6, 2, 6], 6, [2, 3, 4, 5, 0, 1]],
  [[6, 2, 6], 1, [2, 3, 4, 5, 0, 1]],
  [[6, 2, 8, 3, 1, 8], 3, [0, 1, 6, 7, 2, 3, 4, 5]],
  [[6, 2, 8, 3, 1, 8], 256, [0, 1, 6, 7, 2, 3, 4, 5]],
] as const)(
  'keeps the order that a quorum queue loses over windows of %j, with a maxInFlight of %i',
  async ([windows, maxInFlight, rotated]) => {
    const group = newName();
    await using broker = open();
    await broker.declare(['placed'], group);
    const sent = placed(12, 'a');
    await broker.publish(sent, NEVER);
    expect(await takeAndLeave(group, ...windows)).toEqual(rotated);
    const seen: unknown[] = [];
    await broker.subscribe(['placed'], group, ({ payload }) => seen.push(payload), { maxInFlight });
    await expect.poll(() => seen).toEqual(sent.map(({ payload }) => payload));
  },
);

it('leaves what it has sorted in order for a consumer that does not sort', async () => {
  const group = newName();
  await using broker = open();
  await broker.declare(['placed'], group);
  await broker.publish(placed(100, 'a'), NEVER);
  await takeAndLeave(group, 100, 40);
  let attempts = 0;
  const member = await broker.subscribe(['placed'], group, () => Promise.reject(new Error(`${++attempts}`)), {
    retry: { attempts: Infinity },
  });
  await expect.poll(() => attempts).toBeGreaterThan(0);
  await member.close();
  expect(await takeAndLeave(group, 100)).toEqual(placed(100).map(({ payload }) => payload));
});

it('brings no message again to widen a window where deliveries are limited', async () => {
  await using broker = open({ queueArguments: { 'x-delivery-limit': 20 } });
  expect(broker.capabilities.passesFailingKeys).toBe('window');
});

it.for(['classic', 'quorum'] as const)(
  'lets other keys pass a long backlog on a %s queue, in order, while members that differ take turns',
  async (queueType) => {
    const group = newName();
    await using broker = open({ queueType });
    const seen: unknown[] = [];
    const handle = ({ key, payload }: { key: string; payload: unknown }) =>
      key === 'bad' && seen.length === 0 ? Promise.reject(new Error('not yet')) : seen.push(payload);
    const retry = { attempts: Infinity, maxMs: 200 };
    for (const maxInFlight of [7, 4])
      await broker.subscribe(['placed'], group, handle, { maxInFlight, retry });
    await broker.publish(placed(40, 'bad'), NEVER);
    await broker.publish([message('placed', 'good', 'good')], NEVER);
    await expect.poll(() => seen).toEqual(['good', ...placed(40).map(({ payload }) => payload)]);
  },
);
