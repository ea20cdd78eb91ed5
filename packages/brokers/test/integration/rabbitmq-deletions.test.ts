// @tier slow
// The clock stands still during each deletion, so no member sees the moment without the exchange.
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/brokers/rabbitmq';
import { errorCode } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { service } from '@quorate/testing';
import { connect } from 'amqplib';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';

const url = await service('rabbitmq');
const connection = await connect(url);
const channel = await connection.createChannel();
afterAll(() => connection.close());
const TIMEOUT_MS = 3_600_000;

async function member(group: string, options: RabbitmqBrokerOptions, address = url) {
  const runtime = createVirtualRuntime({ seed: 1 });
  const codes: unknown[] = [];
  const seen: unknown[] = [];
  const broker = rabbitmqBroker(() => connect(address), {
    ...options,
    runtime,
    timeoutMs: TIMEOUT_MS,
    onError: ({ cause }) => codes.push(errorCode(cause)),
  });
  onTestFinished(() => broker.close());
  await broker.subscribe(['placed'], group, ({ payload }) => seen.push(payload));
  const poll = <T>(read: () => T) => expect.poll(() => runtime.advance(500).then(read));
  return {
    broker,
    poll,
    losses: () => codes.filter((code) => code !== 'BROKER_UNAVAILABLE'),
    nextCheck: () => runtime.advance(TIMEOUT_MS / 3),
    async receives() {
      const payload = newName();
      await poll(() => broker.publish([message('placed', 'a', payload)], NEVER)).toEqual(['published']);
      await poll(() => seen).toContain(payload);
    },
  };
}

async function replace(exchange: string, type = 'topic'): Promise<void> {
  await channel.deleteExchange(exchange);
  await channel.assertExchange(exchange, type, { durable: true });
}

it.each(['topic', 'fanout'] as const)(
  'each group reports each replacement of its %s exchange',
  async (exchangeType) => {
    const options = { exchange: newName(), exchangeType };
    const members = [await member(newName(), options), await member(newName(), options)];
    for (const losses of [['MESSAGES_LOST'], ['MESSAGES_LOST', 'MESSAGES_LOST']]) {
      await replace(options.exchange, exchangeType);
      for (const one of members) {
        await one.nextCheck();
        await one.poll(one.losses).toEqual(losses);
        await one.receives();
        expect(one.losses()).toEqual(losses);
      }
    }
  },
);

it('a group that was stopped during the replacement reports it at its next start only', async () => {
  const [group, exchange] = [newName(), newName()];
  await (await member(group, { exchange })).broker.close();
  await replace(exchange);
  expect((await member(group, { exchange })).losses()).toEqual(['MESSAGES_LOST']);
  expect((await member(group, { exchange })).losses()).toEqual([]);
});

it.each(['quorum', 'classic'] as const)(
  'a member reports that its %s queue was deleted',
  async (queueType) => {
    const group = newName();
    const one = await member(group, { exchange: newName(), queueType });
    await channel.deleteQueue(group);
    await one.poll(one.losses).toEqual(['GROUP_REMOVED']);
    await one.receives();
  },
);

it('starts side by side, a move to another exchange and a lost connection are no loss', async () => {
  const [group, exchange] = [newName(), newName()];
  const first = await Promise.all([0, 1, 2].map(() => member(group, { exchange, queueType: 'classic' })));
  for (const { broker } of first) await broker.close();
  const proxy = await cuttingProxy(url);
  onTestFinished(() => proxy.close());
  const moved = await member(group, { exchange: newName(), queueType: 'classic' }, proxy.url);
  proxy.cut();
  await moved.receives();
  expect([...first, moved].flatMap(({ losses }) => losses())).toEqual([]);
});

// No user may configure names that begin with `amq.`.
it.each([
  ['may not be declared', 'amq', newName()],
  ['would have too long a name', newName().padEnd(230, 'x'), newName()],
])('a member receives if its witnesses %s', async (_, exchange, group) => {
  const one = await member(group, { exchange, queueType: 'classic' });
  await one.nextCheck();
  await one.receives();
  expect(one.losses()).toEqual([]);
});

it('says what to check when RabbitMQ refuses the virtual host', async () => {
  await using broker = rabbitmqBroker(() => connect(new URL(newName(), url).href));
  await expect(broker.declare(['placed'], 'mailer')).rejects.toThrow(/^BROKER_UNAVAILABLE.*max-connections/);
});
