// @tier slow
// The Redis layer of `runtime` is tested here, because this package has every family of clients.
import { randomId, systemRuntime } from '@quorate/runtime';
import { glideView, openRedis, redisScript } from '@quorate/runtime/internal/redis';
import { isolated, startRedisCluster } from '@quorate/testing';
import { GlideClient } from '@valkey/valkey-glide';
import { Cluster, Redis } from 'ioredis';
import OldestIoredis from 'ioredis-oldest';
import { Redis as Valkey } from 'iovalkey';
import { createClient, createCluster } from 'redis';
import { createClient as createOldestClient } from 'redis-oldest';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';

const server = await isolated('redis');
const admin = new Redis(server.url);
// Managed servers disable it.
await admin.acl('SETUSER', 'default', '-client');
afterAll(async () => {
  admin.disconnect();
  await server.stop();
});

const unique = (): string => randomId(systemRuntime);
const BYTES = new Uint8Array([0, 255, 13, 10]);

function ioredisLike<C extends { disconnect(): void }>(client: C): C {
  onTestFinished(() => client.disconnect());
  return client;
}

const clients: Record<string, { prefix: string; connect: (url: string) => unknown }> = {
  'ioredis 5.0': {
    prefix: 'p:',
    connect: (url) => ioredisLike(new OldestIoredis.default(url, { keyPrefix: 'p:' })),
  },
  'ioredis 6': { prefix: 'p:', connect: (url) => ioredisLike(new Redis(url, { keyPrefix: 'p:' })) },
  iovalkey: { prefix: 'p:', connect: (url) => ioredisLike(new Valkey(url, { keyPrefix: 'p:' })) },
  'node-redis 4.7': {
    prefix: '',
    async connect(url) {
      const client = await createOldestClient({ url }).connect();
      onTestFinished(() => client.disconnect());
      return client;
    },
  },
  'node-redis 6': {
    prefix: 'p:',
    async connect(url) {
      const client = await createClient({ url, keyPrefix: 'p:' }).connect();
      onTestFinished(() => client.destroy());
      return client;
    },
  },
};

describe.each(Object.entries(clients))('the Redis layer on %s', (_, { prefix, connect }) => {
  it('sends scripts, commands and batches with bytes, under the key prefix', async () => {
    const redis = openRedis(await connect(server.url));
    const key = unique();
    const script = redisScript(`redis.call('set', KEYS[1], ARGV[1]) return {KEYS[1], ARGV[1]} -- ${key}`);
    for (const known of [0, 1]) {
      expect(await admin.script('EXISTS', script.digest)).toEqual([known]);
      expect(await redis.run(script, [key], [BYTES], { bytes: true })).toEqual([
        Buffer.from(prefix + key),
        Buffer.from(BYTES),
      ]);
    }
    expect(redis.keyPrefix).toBe(prefix);
    await redis.command(['xgroup', 'CREATE', `${key}:s`, 'g', '0', 'MKSTREAM']);
    expect(await admin.type(`${prefix}${key}:s`)).toBe('stream');
    for (const batch of ['multi', 'pipeline'] as const) {
      const results = await redis[batch]([
        ['incr', key],
        ['incr', key + batch],
      ]);
      expect(results[0]?.[0]?.message).toMatch(/not an integer/);
      expect(results[1]).toEqual([null, 1]);
      expect(await admin.get(prefix + key + batch)).toBe('1');
    }
  });

  it('ends a blocking read by its signal, and reads on with a new connection', async () => {
    const reader = openRedis(await connect(server.url)).connection({ timeoutMs: 60_000 });
    const key = unique();
    const blocked = async (): Promise<unknown> =>
      /blocked_clients:(\d+)/.exec(await admin.info('clients'))?.[1];
    const stop = new AbortController();
    const read = reader.command(['blpop', key, 0], { signal: stop.signal });
    await expect.poll(blocked).toBe('1');
    stop.abort(new Error('enough'));
    await expect(read).rejects.toThrow('enough');
    await expect.poll(blocked).toBe('0');
    await admin.rpush(prefix + key, 'next');
    expect(await reader.command(['blpop', key, 0])).toEqual([prefix + key, 'next']);
    const last = reader.command(['blpop', key, 0]);
    reader.close();
    await expect(last).rejects.toMatchObject({ code: 'REDIS_CLOSED' });
    await expect(reader.command(['ping'])).rejects.toMatchObject({ code: 'REDIS_CLOSED' });
  });

  it('notices a frozen server on every kind of connection, and goes on afterwards', async () => {
    const redis = openRedis(await connect(server.url));
    const [own, channel] = [redis.connection(), unique()];
    const heard: unknown[] = [];
    const events = {
      message: (_: string, message: Uint8Array) => heard.push([...message]),
      down: (error: Error) => heard.push(error.message),
    };
    const subscription = redis.subscribeToBytes([channel], events, { heartbeatMs: 100 });
    await Promise.all([own.command(['ping']), redis.command(['ping'])]);
    await expect.poll(() => subscription.isUp).toBe(true);
    await server.pause();
    try {
      await expect(redis.command(['ping'], { timeoutMs: 20 })).rejects.toThrow(
        /^REDIS_SILENT.*socketTimeout/,
      );
      const bystander = own.command(['ping']).catch((error: unknown) => error);
      await expect(own.command(['ping'], { timeoutMs: 20 })).rejects.toMatchObject({ code: 'REDIS_SILENT' });
      expect(await bystander).toMatchObject({ code: 'REDIS_UNREACHABLE' });
      await expect.poll(() => heard).toContainEqual(expect.stringMatching(/^REDIS_SILENT/));
    } finally {
      await server.resume();
    }
    await expect
      .poll(async () => {
        await own.command(['publish', channel, BYTES]);
        return heard;
      })
      .toContainEqual([...BYTES]);
    own.close();
    subscription.close();
    await expect.poll(() => admin.pubsub('NUMSUB', channel)).toEqual([channel, 0]);
  });
});

it('a connection of our own says why it cannot connect', async () => {
  const client = ioredisLike(new Redis(server.url, { username: 'nobody', password: 'x', lazyConnect: true }));
  const own = openRedis(client).connection();
  await expect(own.command(['ping'])).rejects.toThrow(/WRONGPASS/);
  own.close();
});

it('runs scripts with bytes on Valkey GLIDE', async () => {
  const client = await GlideClient.createClient({
    addresses: [{ host: '127.0.0.1', port: server.port }],
    requestTimeout: 60_000,
  });
  onTestFinished(() => client.close());
  const redis = openRedis(glideView(client, client));
  const echo = redisScript(`return ARGV[1] -- ${unique()}`);
  expect(await redis.run(echo, [], [BYTES], { bytes: true })).toEqual(Buffer.from(BYTES));
  await expect(redis.multi([['ping']])).rejects.toMatchObject({ code: 'INVALID_OPTION' });
});

it('finds the node of a key in a cluster, also on connections of our own', async () => {
  await using cluster = await startRedisCluster();
  const client = new Cluster([...cluster.nodes], { keyPrefix: 'p:' });
  const other = await createCluster({ rootNodes: cluster.nodes.map((socket) => ({ socket })) }).connect();
  const redis = openRedis(client);
  const own = redis.connection();
  const heard: string[] = [];
  const subscription = redis.subscribe(['news'], { message: (_, message) => heard.push(message) });
  const length = redisScript("return redis.call('xlen', KEYS[1])");
  try {
    for (const key of ['a', 'b', 'c', 'd']) {
      await redis.command(['xgroup', 'CREATE', key, 'g', '0', 'MKSTREAM']);
      await own.multi([['xadd', key, '*', 'n', 1]]);
      expect(await own.run(length, [key], [])).toBe(1);
      expect(await openRedis(other).run(length, [`p:${key}`], [])).toBe(1);
    }
    await expect.poll(() => subscription.isUp).toBe(true);
    await own.command(['publish', 'news', 'hello']);
    await expect.poll(() => heard).toEqual(['hello']);
  } finally {
    subscription.close();
    own.close();
    other.destroy();
    client.disconnect();
  }
});
