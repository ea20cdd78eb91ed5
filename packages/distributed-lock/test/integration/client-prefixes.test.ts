// @tier slow
import { etcdBackend as etcdConfigBackend } from '@quorate/config-and-naming/etcd';
import { createLocks } from '@quorate/distributed-lock';
import { etcdBackend } from '@quorate/distributed-lock/etcd';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { randomId, systemRuntime } from '@quorate/runtime';
import { openRedis } from '@quorate/runtime/internal/redis';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { isolated, service } from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { createClient, createClientPool } from 'redis';
import { expect, it, onTestFinished, vi } from 'vitest';

const url = await service('redis');

/** The warnings of the process that name `text`. */
function warningsAbout(text: string): () => string[] {
  const emit = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => emit.mockRestore());
  return () => emit.mock.calls.map(([warning]) => String(warning)).filter((one) => one.includes(text));
}

function ioredis(address: string, keyPrefix = ''): Redis {
  const client = new Redis(address, { keyPrefix }).on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}

async function pool(address: string, keyPrefix?: string) {
  const made = createClientPool({ url: address, ...(keyPrefix !== undefined && { keyPrefix }) });
  await made.on('error', () => undefined).connect();
  onTestFinished(() => made.destroy());
  return made;
}

it('the keyPrefix of node-redis leaves the keys as they are, and one warning gives the prefix that has its effect', async () => {
  const keyPrefix = `${randomId(systemRuntime)}:`;
  const warnings = warningsAbout(keyPrefix);
  const client = await createClient({ url, keyPrefix }).connect();
  onTestFinished(() => client.destroy());
  const key = randomId(systemRuntime);
  const onError = vi.fn();
  await using locks = createLocks(redisBackend(client), { onError });
  await redisBackend(client).close();
  await locks.acquire(key);
  expect(await ioredis(url).exists(`quorate:lock:{${key}}`)).toBe(1);
  expect(warnings()).toEqual([expect.stringContaining('only while all replicas are stopped')]);
  expect(onError).not.toHaveBeenCalled();

  const prefix = /prefix: "([^"]+)"/.exec(warnings()[0] ?? '')?.[1] ?? '';
  await using advised = createLocks(redisBackend(client, { prefix }));
  await using other = createLocks(redisBackend(ioredis(url, keyPrefix)));
  expect(await advised.tryAcquire(key)).toBeDefined();
  expect(await other.tryAcquire(key)).toBeUndefined();
  expect(warnings()).toHaveLength(1);
});

it('for a keyPrefix with braces, the warning gives a prefix that is accepted and ends it', async () => {
  const name = randomId(systemRuntime);
  const warnings = warningsAbout(name);
  const client = await createClient({ url, keyPrefix: `{${name}}:` }).connect();
  onTestFinished(() => client.destroy());
  const prefix = `${name}:quorate:lock:`;
  await redisBackend(client).close();
  await redisBackend(client, { prefix }).close();
  expect(warnings()).toEqual([expect.stringContaining(`prefix: "${prefix}"`)]);
});

it('a namespace of etcd3 leaves the keys as they are, and locks and configuration each warn once', async () => {
  const name = `${randomId(systemRuntime)}/`;
  const warnings = warningsAbout(name);
  const root = new Etcd3({ hosts: await service('etcd') });
  onTestFinished(() => root.close());
  const client = root.namespace(name);
  const key = randomId(systemRuntime);
  await using locks = createLocks(etcdBackend({ client }));
  await etcdBackend({ client }).close();
  await etcdBackend({ client, prefix: `${name}locks/` }).close();
  etcdConfigBackend(client);
  await locks.acquire(key);
  expect(await root.getAll().prefix(`quorate/locks/${key}/`).count()).toBe(1);
  expect(warnings()).toEqual([
    expect.stringContaining(`prefix: "${name}quorate/locks/"`),
    expect.stringContaining(`prefix: "${name}quorate/config/"`),
  ]);
});

it.each(['', 'pooled:'])(
  'a pool of node-redis with the prefix "%s" releases and hands over',
  async (keyPrefix) => {
    const key = randomId(systemRuntime);
    // Their clock stands still, so they never poll: only the channel can tell of the grant.
    const locks = createLocks(redisBackend(await pool(url, keyPrefix)), { runtime: createVirtualRuntime() });
    await using other = createLocks(redisBackend(ioredis(url, keyPrefix)));
    expect(await (await locks.acquire(key)).release()).toBe('released');
    const held = await other.acquire(key);
    expect(await locks.tryAcquire(key)).toBeUndefined();
    const next = locks.acquire(key);
    await expect.poll(async () => (await other.inspect(key)).waiting).toBe(1);
    await held.release();
    expect(await (await next).release()).toBe('released');
    await locks.close();
  },
);

it('a pool of node-redis has transactions, WAIT and connections of our own, and outlives an outage', async () => {
  await using server = await isolated('redis');
  const client = await pool(server.url, 'pooled:');
  const redis = openRedis(client);
  const own = redis.connection();
  await own.command(['set', 'count', 1]);
  own.close();
  expect(await redis.multi([['incr', 'count']])).toEqual([[null, 2]]);
  expect(await ioredis(server.url).get('pooled:count')).toBe('2');
  await using unreplicated = createLocks(redisBackend(client, { wait: { replicas: 1, timeoutMs: 1 } }));
  await expect(unreplicated.acquire('waited')).rejects.toThrow('0 of 1 replicas confirmed');
  await unreplicated.close();

  await using locks = createLocks(redisBackend(client));
  let errors = 0;
  client.on('error', () => errors++);
  await server.kill();
  await expect.poll(() => errors).toBeGreaterThan(2);
  await server.restart();
  await expect.poll(() => locks.using('back', () => true)).toBe(true);
});
