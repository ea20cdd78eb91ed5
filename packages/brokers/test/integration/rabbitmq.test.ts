// @tier slow
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { promisify } from 'node:util';
import type { Broker } from '@quorate/brokers';
import { rabbitmqBroker, type RabbitmqBrokerOptions } from '@quorate/brokers/rabbitmq';
import { deferred, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { isolated, service } from '@quorate/testing';
import { connect } from 'amqplib';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName, placed, REFUSED, UNKNOWN, UNWANTED } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';
import { useRelays } from '../../../outbox/test/integration/relay-fixture.js';

const url = await service('rabbitmq');
const connection = await connect(url);
const channel = await connection.createChannel();
afterAll(() => connection.close());

const open = (options: RabbitmqBrokerOptions = {}, address = url): Broker =>
  rabbitmqBroker(() => connect(address, { noDelay: true }), {
    exchange: newName(),
    onError: () => undefined,
    ...options,
  });
const waitingIn = async (queue: string): Promise<number> => (await channel.checkQueue(queue)).messageCount;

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

/** Sets the share of the memory above which a server of the test's own raises its alarm. */
function allowMemory({ pid }: { readonly pid: number }, share: string): Promise<unknown> {
  // The server's environment has its name, its programs, its port mapper and the folder of its cookie.
  const variables = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0').slice(0, -1);
  // Erlang's busy waiting makes the command many times slower on a busy machine.
  const calm = 'RABBITMQ_CTL_ERL_ARGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none';
  const command = ['rabbitmqctl', 'set_vm_memory_high_watermark', share];
  return promisify(execFile)('env', [...variables, calm, ...command]);
}

it('goes on consuming while a memory alarm holds its publishing up', async () => {
  await using server = await isolated('rabbitmq');
  const blocked = deferred<unknown>();
  await using broker = rabbitmqBroker(
    async () => (await connect(server.url)).on('blocked', blocked.resolve),
    { timeoutMs: 3_600_000 },
  );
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

  await allowMemory(server, '0');
  // A connection is blocked by the first message that it publishes after it has heard of the alarm.
  const held: Promise<unknown>[] = [];
  await expect
    .poll(() => {
      held.push(broker.publish([message('placed', 'b', 0)], NEVER));
      return seen.slice(0, 3);
    })
    .toEqual([1, 2, 3]);
  await allowMemory(server, '0.4');
  expect(new Set((await Promise.all(held)).flat())).toEqual(new Set(['published']));
});

it('gives the server its whole time to confirm after a memory alarm', async () => {
  await using server = await isolated('rabbitmq');
  for (const [alarmMs, silenceMs, outcome] of [
    [9_999, 9_999, 'published'],
    [60_000, 9_999, 'published'],
    [9_999, 10_001, UNKNOWN],
  ] as const) {
    const runtime = createVirtualRuntime({ seed: 1 });
    const publishing = await connect(server.url);
    let isBlocked = false;
    publishing.on('blocked', () => (isBlocked = true)).on('unblocked', () => (isBlocked = false));
    await using broker = rabbitmqBroker(() => Promise.resolve(publishing), {
      runtime,
      withoutSubscriber: 'drop',
    });
    const publish = (): Promise<unknown> => broker.publish([message('placed', 'a', 0)], NEVER);
    await publish();

    await allowMemory(server, '0');
    await expect
      .poll(() => {
        void publish();
        return isBlocked;
      })
      .toBe(true);
    // The next message stays in the socket, as it does behind a backlog.
    const { stream } = publishing.connection as unknown as { stream: Socket };
    stream.cork();
    const held = publish();
    await expect.poll(() => stream.writableLength).toBeGreaterThan(0);
    await runtime.advance(alarmMs);
    await allowMemory(server, '0.4');
    await expect.poll(() => isBlocked).toBe(false);
    await runtime.advance(silenceMs);
    stream.uncork();
    expect({ alarmMs, silenceMs, held: await held }).toMatchObject({ held: [outcome] });
  }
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

it('calls the outcome unknown when a missing exchange ends the channel, and leaves no connection behind', async () => {
  const exchange = newName();
  let connections = 0;
  const counted = async () => {
    connections++;
    return (await connect(url)).on('close', () => connections--);
  };
  await using broker = rabbitmqBroker(counted, { exchange, withoutSubscriber: 'drop' });
  await broker.publish(placed(1), NEVER);
  await channel.deleteExchange(exchange);
  expect(await broker.publish(placed(2), NEVER)).toMatchObject([UNKNOWN, UNKNOWN]);
  expect(await broker.publish(placed(1), NEVER)).toEqual(['published']);
  await broker.close();
  await expect.poll(() => connections).toBe(0);
});

it('gives each message its own outcome, in whatever order the confirmations come', async () => {
  const exchange = newName();
  await using broker = open({ exchange });
  await broker.declare(['placed'], newName());
  const full = { exclusive: true, maxLength: 0, arguments: { 'x-overflow': 'reject-publish' } };
  await channel.bindQueue((await channel.assertQueue('', full)).queue, exchange, 'paid');
  // Only the first of each three waits for the disk.
  const batch = placed(30).flatMap((one) => [one, message('paid', one.key, 0), message('lost', one.key, 0)]);
  expect(await broker.publish(batch, NEVER)).toMatchObject(
    placed(30).flatMap(() => ['published', REFUSED, UNWANTED]),
  );
});

it('takes no copy of a returned message for published', async () => {
  await using broker = open();
  // A relay repeats a message whose confirmation takes too long.
  const batch = placed(1);
  const outcomes = await Promise.all(Array.from({ length: 100 }, () => broker.publish(batch, NEVER)));
  expect(outcomes).toMatchObject(outcomes.map(() => [UNWANTED]));
});

it('keeps all that a quorum queue has confirmed beyond its limit', async () => {
  await using broker = open({ queueArguments: { 'x-max-length': 10 } });
  const group = newName();
  await broker.declare(['placed'], group);
  const outcomes = await broker.publish(placed(200), NEVER);
  const confirmed = outcomes.flatMap((outcome, n) => (outcome === 'published' ? [n] : []));
  expect(confirmed.length).toBeGreaterThan(10);
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], group, ({ payload }) => seen.push(payload));
  await expect.poll(() => seen).toEqual(expect.arrayContaining(confirmed));
});

it('holds a message until the full queue of dead letters has room for it', async () => {
  const errors: unknown[] = [];
  await using broker = open({
    queueType: 'classic',
    queueArguments: { 'x-max-length': 1 },
    onError: (error) => errors.push(error),
  });
  const group = newName();
  await broker.subscribe(['placed'], group, () => Promise.reject(new Error('never')), {
    retry: { attempts: 1 },
  });
  for (const one of placed(3, 'a'))
    await expect.poll(() => broker.publish([one], NEVER)).toEqual(['published']);
  await expect.poll(() => errors.join()).toContain('BROKER_REFUSED');
  const dead: unknown[] = [];
  await broker.subscribe([`${group}.dead`], `${group}.dead`, ({ payload }) => dead.push(payload));
  await expect.poll(() => dead).toEqual([0, 1, 2]);
});

it('ends every publish when the connection is lost with a full write buffer', async () => {
  let cuts = false;
  const proxy = await cuttingProxy(url, () => cuts);
  onTestFinished(() => proxy.close());
  await using broker = open({ withoutSubscriber: 'drop' }, proxy.url);
  await broker.publish(placed(1), NEVER);
  cuts = true;
  const batch = placed(3_000);
  expect(await broker.publish(batch, NEVER)).toMatchObject(batch.map(() => UNKNOWN));
});

it('waits for the confirmations under way before it closes', async () => {
  await using broker = open();
  await broker.declare(['placed'], newName());
  const outcomes = broker.publish(placed(100), NEVER);
  await broker.close();
  expect(new Set(await outcomes)).toEqual(new Set(['published']));
});

it.each(['quorum', 'classic'] as const)(
  'keeps a message in its place in a %s queue, however many consumers die with it',
  async (queueType) => {
    await using broker = open({ queueType });
    const group = newName();
    await broker.declare(['placed'], group);
    await broker.publish(placed(3, 'a'), NEVER);
    const other = await connect(url, { noDelay: true });
    onTestFinished(() => other.close());
    // RabbitMQ 4 gives up after 20 by default.
    for (let deaths = 0; deaths < 22; deaths++) {
      const dying = await other.createChannel();
      await dying.prefetch(1);
      await new Promise((resolve) => void dying.consume(group, resolve));
      await dying.close();
    }
    await expect.poll(() => waitingIn(group)).toBe(3);
    const seen: unknown[] = [];
    await broker.subscribe(['placed'], group, ({ payload }) => seen.push(payload));
    await expect.poll(() => seen).toEqual([0, 1, 2]);
  },
);

it('settles nothing on a new connection for a handler of the old one', async () => {
  const proxy = await cuttingProxy(url);
  onTestFinished(() => proxy.close());
  await using broker = open({}, proxy.url);
  const group = newName();
  const calls: { finish: (value?: unknown) => void; signal: AbortSignal }[] = [];
  const handle = (_: unknown, signal: AbortSignal) => new Promise((finish) => calls.push({ finish, signal }));
  const subscription = await broker.subscribe(['placed'], group, handle, { orderBy: 'none' });
  await broker.publish(placed(1), NEVER);
  await expect.poll(() => calls).toHaveLength(1);
  proxy.cut();
  // Both deliveries have the number 1, each on its channel.
  await expect.poll(() => calls.map(({ signal }) => signal.aborted)).toEqual([true, false]);
  calls[0]?.finish();
  await expect.poll(() => subscription.inFlight).toBe(1);
  await subscription.close({ drainMs: 0 });
  await expect.poll(() => waitingIn(group)).toBe(1);
});

describe('without a plugin', () => {
  const { publish, relay } = useRelays();

  it('delays an event until it is due, and lets its key go on', async () => {
    await using broker = open();
    const arrivals = new Map<unknown, number>();
    await broker.subscribe(['placed'], newName(), ({ payload }) =>
      arrivals.set(payload, systemRuntime.now()),
    );
    await relay({ publish: broker.publish }).start();
    const deliverAt = systemRuntime.now() + 1_000;
    await publish(
      { topic: 'placed', key: 'a', payload: 'tomorrow', deliverAt: deliverAt + 86_400_000 },
      { topic: 'placed', key: 'a', payload: 'soon', deliverAt },
      { topic: 'placed', key: 'a', payload: 'now' },
    );
    await expect.poll(() => new Set(arrivals.keys())).toEqual(new Set(['now', 'soon']));
    expect(arrivals.get('soon')).toBeGreaterThanOrEqual(deliverAt);
  });

  it('delays the next attempt, and with it only the rest of the key', async () => {
    const runtime = createVirtualRuntime({ seed: 1 });
    await using broker = open({ runtime, timeoutMs: 3_600_000 });
    const seen: unknown[] = [];
    await broker.subscribe(
      ['placed'],
      newName(),
      ({ payload, attempts }) => {
        seen.push(payload);
        if (payload === 0 && attempts === 0) throw new Error('not yet');
      },
      { retry: { minMs: 600_000, maxMs: 600_000 } },
    );
    await broker.publish(placed(2, 'a'), NEVER);
    await broker.publish([message('placed', 'b', 'other')], NEVER);
    await expect.poll(() => seen).toEqual([0, 'other']);
    await runtime.advance(600_000);
    await expect.poll(() => seen).toEqual([0, 'other', 0, 1]);
  });
});
