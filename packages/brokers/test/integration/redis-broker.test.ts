// @tier slow
import { redisBroker, type RedisBrokerOptions, type StreamsRedis } from '@quorate/brokers/redis';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { service } from '@quorate/testing';
import { Redis as OlderRedis } from 'ioredis';
import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName, placed, REFUSED, UNKNOWN } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';

it('takes over from a dead member whose oldest entries were trimmed, though pages come back empty', async () => {
  const redis = new Redis(await service('redis'));
  onTestFinished(() => redis.disconnect());
  const prefix = newName();
  const stream = `${prefix}:topic:placed`;
  await using broker = redisBroker(redis, { prefix });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(
    Array.from({ length: 30 }, (_, n) => message('placed', 'a', n)),
    NEVER,
  );
  await redis.xreadgroup('GROUP', 'mailer', 'dead', 'COUNT', 29, 'STREAMS', stream, '>');
  await redis.xtrim(stream, 'MAXLEN', 3);

  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { maxInFlight: 1 });
  await expect.poll(() => seen).toEqual([27, 28, 29]);
});

it('begins again with the entries that it gave up, when its lease ran out while Redis answered', async () => {
  const redis = new Redis(await service('redis'));
  onTestFinished(() => redis.disconnect());
  // Only the member's clock passes the end of the lease, never that of Redis.
  const leaseMs = 900_000;
  const runtime = createVirtualRuntime({ seed: 1 });
  const held = new Map<string, { reached: () => void; released: Promise<void> }>();
  /** Holds back the next answer to a command. */
  const hold = (command: string) => {
    const [reached, released] = [deferred(), deferred()];
    held.set(command, { reached: reached.resolve, released: released.promise });
    return { reached: reached.promise, release: released.resolve };
  };
  const slow = (client: StreamsRedis): StreamsRedis => ({
    duplicate: (options) => slow(client.duplicate(options)),
    multi: (commands) => client.multi(commands),
    disconnect: () => client.disconnect(),
    on: (event, listener) => client.on(event, listener),
    async call(command, ...args) {
      const answer = await client.call(command, ...args);
      const gate = held.get(command);
      held.delete(command);
      gate?.reached();
      await gate?.released;
      return answer;
    },
  });
  const prefix = newName();
  await using broker = redisBroker(slow(redis), {
    prefix,
    leaseMs,
    timeoutMs: 4 * leaseMs,
    runtime,
    onError() {},
  });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(
    [1, 2, 3].map((n) => message('placed', 'a', n)),
    NEVER,
  );
  await redis.xreadgroup('GROUP', 'mailer', 'dead', 'COUNT', 3, 'STREAMS', `${prefix}:topic:placed`, '>');

  const seen: unknown[] = [];
  const firstPage = hold('xautoclaim');
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { maxInFlight: 1 });
  await firstPage.reached;
  const renewal = hold('evalsha');
  await runtime.advance(leaseMs / 3);
  await renewal.reached;
  await runtime.advance(leaseMs);
  // The first page and the renewal arrive after the end of the lease.
  firstPage.release();
  renewal.release();

  await expect.poll(() => runtime.advance(100).then(() => seen)).toContain(3);
  expect(seen).toEqual([1, 2, 3]);
});

/** A broker behind a proxy with the group `mailer`, and a direct connection. */
async function behindProxy(
  create = (url: string): StreamsRedis => new Redis(url),
  options: RedisBrokerOptions = {},
) {
  const url = await service('redis');
  const proxy = await cuttingProxy(url);
  const [client, redis, prefix] = [create(proxy.url), new Redis(url), newName()];
  client.on('error', () => undefined);
  const broker = redisBroker(client, { prefix, leaseMs: 900_000, onError: () => undefined, ...options });
  onTestFinished(async () => {
    await broker.close({ drainMs: 0 });
    for (const one of [client, redis]) one.disconnect();
    await proxy.close();
  });
  await broker.declare(['placed'], 'mailer');
  return { broker, proxy, redis, prefix, stream: `${prefix}:topic:placed` };
}

// ioredis 6.0 never settles a command that it does not send again.
describe.each([
  ['6.0', (url: string): StreamsRedis => new OlderRedis(url)],
  ['6.2', (url: string): StreamsRedis => new Redis(url)],
])('with ioredis %s', (_, create) => {
  it('fails a publish whose answer is lost, and does not send it again', async () => {
    const { broker, proxy, redis, stream } = await behindProxy(create);
    await broker.publish(placed(1), NEVER);
    proxy.holdAnswers();
    const lost = broker.publish(placed(1), NEVER);
    await expect.poll(() => redis.xlen(stream)).toBe(2);
    proxy.cut();
    await expect(lost).rejects.toMatchObject(UNKNOWN.failed);
    expect(await broker.publish(placed(1), NEVER)).toEqual(['published']);
    expect(await redis.xlen(stream)).toBe(3);
  });

  it('reads on after a lost connection', async () => {
    const { broker, proxy, redis, stream } = await behindProxy(create);
    const seen: unknown[] = [];
    await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
    await broker.publish(placed(1), NEVER);
    await expect.poll(() => seen).toEqual([0]);
    proxy.cut();
    await redis.xadd(stream, '*', 'id', 'next', 'payload', '1');
    await expect.poll(() => seen).toContain(1);
  });
});

it('strands no entry whose answer takes longer than the blockingTimeout of the client', async () => {
  const create = (url: string) => new Redis(url, { blockingTimeout: 1 });
  const { broker, proxy, redis, stream } = await behindProxy(create);
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  await broker.publish(placed(1), NEVER);
  await expect.poll(() => seen).toEqual([0]);
  const witness = create(proxy.url);
  onTestFinished(() => witness.disconnect());
  await witness.ping();
  const release = proxy.holdAnswers();
  await redis.xadd(stream, '*', 'id', 'next', 'payload', '1');
  // A read that began later has given up, and says that there is nothing.
  expect(await witness.xread('BLOCK', 1_000, 'STREAMS', stream, '0')).toBeNull();
  release();
  await expect.poll(() => seen).toEqual([0, 1]);
});

it('counts attempts itself, whatever Redis has counted', async () => {
  const { broker, redis, stream } = await behindProxy();
  await broker.publish(placed(1), NEVER);
  for (const from of ['>', '0', '0', '0'])
    await redis.xreadgroup('GROUP', 'mailer', 'dead', 'STREAMS', stream, from);
  const seen: number[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ attempts }) => seen.push(attempts), {
    retry: { attempts: 2 },
  });
  await expect.poll(() => seen).toEqual([0]);
});

it('trims only what every group has acknowledged', async () => {
  const runtime = createVirtualRuntime({ seed: 1 });
  const { broker, redis, stream } = await behindProxy(undefined, { runtime, timeoutMs: 3_600_000 });
  await broker.declare(['placed'], 'slow');
  await broker.publish(placed(10), NEVER);
  const ids = async () => (await redis.xrange(stream, '-', '+')).map(([id]) => id);
  const all = await ids();
  await redis.xreadgroup('GROUP', 'slow', 'one', 'COUNT', 6, 'STREAMS', stream, '>');
  await redis.xack(stream, 'slow', ...all.slice(0, 3));
  let handled = 0;
  const subscription = await broker.subscribe(['placed'], 'mailer', () => handled++);
  await expect.poll(() => [handled, subscription.inFlight]).toEqual([10, 0]);
  await runtime.advance(300_000);
  await expect.poll(ids).toEqual(all.slice(3));
});

it('publishes the other topics when Redis refuses one', async () => {
  const { broker, redis, prefix } = await behindProxy();
  await redis.set(`${prefix}:topic:paid`, 'no stream');
  expect(await broker.publish([message('paid', 'a', 0), ...placed(1)], NEVER)).toMatchObject([
    REFUSED,
    'published',
  ]);
});

it('leaves no consumer behind when members restart, and removes that of one that died', async () => {
  const { broker, redis, stream } = await behindProxy(undefined, { leaseMs: 600 });
  await redis.xgroup('CREATECONSUMER', stream, 'mailer', 'dead');
  const names = async () =>
    ((await redis.xinfo('CONSUMERS', stream, 'mailer')) as string[][]).map(([, name]) => name);
  for (let start = 0; start < 3; start++) {
    const got = deferred<unknown>();
    const member = await broker.subscribe(['placed'], 'mailer', got.resolve, { orderBy: 'none' });
    await broker.publish(placed(1), NEVER);
    await got.promise;
    await member.close();
  }
  await broker.subscribe(['placed'], 'mailer', () => undefined, { orderBy: 'none' });
  await expect.poll(names).not.toContain('dead');
  await expect.poll(async () => (await names()).length).toBeLessThanOrEqual(1);
});

it('frees the entries of a group that is removed, and the stream with its last group', async () => {
  const { broker, redis, stream } = await behindProxy();
  await broker.declare(['placed'], 'retired');
  await broker.publish(placed(10), NEVER);
  await redis.xreadgroup('GROUP', 'mailer', 'one', 'NOACK', 'STREAMS', stream, '>');
  await broker.group('retired').remove(['placed']);
  expect(await redis.xlen(stream)).toBe(1);
  await broker.group('mailer').remove(['placed']);
  expect(await redis.exists(stream)).toBe(0);
});

/** A broker whose clock stands still in its first lease. `around` makes each call of the client. */
async function watched(around: (command: string, call: () => Promise<unknown>) => Promise<unknown>) {
  const wrap = (client: StreamsRedis): StreamsRedis => ({
    duplicate: (options) => wrap(client.duplicate(options)),
    multi: (commands) => client.multi(commands),
    disconnect: () => client.disconnect(),
    on: (event, listener) => client.on(event, listener),
    call: (command, ...args) => around(command, () => client.call(command, ...args)),
  });
  return behindProxy((url) => wrap(new Redis(url)), { runtime: createVirtualRuntime({ seed: 1 }) });
}

it('gets each of 1,000 entries from Redis once, and acknowledges them in a few commands', async () => {
  let [entries, acknowledgements, handled] = [0, 0, 0];
  const { broker } = await watched(async (command, call) => {
    const answer = await call();
    entries += JSON.stringify(answer).split('"payload"').length - 1;
    if (command === 'xack') acknowledgements++;
    return answer;
  });
  await broker.publish(placed(1_000), NEVER);
  const subscription = await broker.subscribe(['placed'], 'mailer', () => handled++);
  await expect.poll(() => [handled, subscription.inFlight]).toEqual([1_000, 0]);
  expect(entries).toBe(1_000);
  expect(acknowledgements).toBeLessThanOrEqual(16);
});

it('keeps the order when the read of a dropped connection takes entries away', async () => {
  const { broker, redis, stream } = await watched(async (command, call): Promise<unknown> => {
    if (command === 'xreadgroup')
      await redis.xreadgroup('GROUP', 'mailer', 'active', 'COUNT', 1, 'STREAMS', stream, '>');
    return call();
  });
  await broker.publish(placed(8, 'a'), NEVER);
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { maxInFlight: 1 });
  await expect.poll(() => seen).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
});
