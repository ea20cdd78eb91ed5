// @tier slow
import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { lockConformance } from '@quorate/distributed-lock/conformance';
import {
  type NodeRedisClient,
  redisBackend,
  redisCapabilities,
  type RedisClient,
  valkeyGlide,
} from '@quorate/distributed-lock/redis';
import { randomId, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { service } from '@quorate/testing';
import { GlideClient } from '@valkey/valkey-glide';
import { Redis } from 'ioredis';
import OldestIoredis from 'ioredis-oldest';
import { Redis as Valkey } from 'iovalkey';
import { createClient } from 'redis';
import { createClient as createOldestClient } from 'redis-oldest';
import { describe, expect, it } from 'vitest';
import { guardedWrite } from './redis-worlds.js';

const url = await service('redis');

interface Connected {
  readonly client: RedisClient | NodeRedisClient;
  /** Cuts its connections. */
  readonly end: () => unknown;
}

const ioredisLike = (client: RedisClient & { disconnect(): void }): Promise<Connected> =>
  Promise.resolve({ client, end: () => client.disconnect() });

const clients = {
  'ioredis 5.0': () => ioredisLike(new OldestIoredis.default(url)),
  'ioredis 6.2': () => ioredisLike(new Redis(url)),
  iovalkey: () => ioredisLike(new Valkey(url)),
  'node-redis 4.7': async () => {
    const client = createOldestClient({ url });
    await client.on('error', () => undefined).connect();
    return { client, end: () => client.disconnect() };
  },
  'node-redis 6': async () => {
    const client = createClient({ url });
    await client.on('error', () => undefined).connect();
    return { client, end: () => client.destroy() };
  },
  'Valkey GLIDE': async () => {
    const { hostname: host, port } = new URL(url);
    const connect = (): Promise<GlideClient> =>
      GlideClient.createClient({ addresses: [{ host, port: Number(port) }], requestTimeout: 5_000 });
    const [client, subscriber] = [await connect(), await connect()];
    const end = (): void => {
      client.close();
      subscriber.close();
    };
    return { client: valkeyGlide(client, subscriber), end };
  },
} satisfies Record<string, () => Promise<Connected>>;

describe.each(Object.entries<() => Promise<Connected>>(clients))('locks over %s', (_, connect) => {
  it('exclude each other, and are handed over at once', async () => {
    const { client, end } = await connect();
    const prefix = `test:${randomId(systemRuntime)}:`;
    // Their clock stands still, so they never poll: only the channel can tell of the grant.
    const runtime = createVirtualRuntime();
    const [one, two] = [1, 2].map(() =>
      createLocks(redisBackend(client, { prefix }), { leaseMs: 60_000, runtime }),
    );
    if (one === undefined || two === undefined) throw new Error('two locks were made');
    const held = await one.acquire('shared');
    expect(await two.tryAcquire('shared')).toBeUndefined();
    const next = two.acquire('shared');
    await expect.poll(async () => (await one.inspect('shared')).waiting).toBe(1);
    expect(await held.release()).toBe('released');
    const lease = await next;
    expect(lease.fence).toBeGreaterThan(held.fence);
    expect(await lease.release()).toBe('released');
    await Promise.all([one.close(), two.close()]);
    await end();
  });
});

for (const name of ['iovalkey', 'node-redis 6', 'Valkey GLIDE'] as const)
  lockConformance({
    name: `locks over ${name}`,
    capabilities: redisCapabilities,
    setup: () => {
      const prefix = `test:${randomId(systemRuntime)}:`;
      const made = new Map<LockBackend, Connected>();
      const guard = new Redis(url);
      return Promise.resolve({
        runtime: systemRuntime,
        async client() {
          const connected = await clients[name]();
          const backend = redisBackend(connected.client, { prefix });
          made.set(backend, connected);
          return backend;
        },
        async crash(backend) {
          await made.get(backend)?.end();
          made.delete(backend);
        },
        async teardown() {
          guard.disconnect();
          for (const { end } of made.values()) await end();
        },
        guarded: (key, fence) => guardedWrite(guard, key, fence),
      });
    },
    runner: { describe, it },
  });
