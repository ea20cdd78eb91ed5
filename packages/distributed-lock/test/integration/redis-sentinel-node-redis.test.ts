// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import { type NodeRedisClient, redisBackend } from '@quorate/distributed-lock/redis';
import { startRedisSentinel } from '@quorate/testing';
import { createSentinel } from 'redis';
import { expect, it } from 'vitest';

it('a Sentinel client of node-redis, which the backend accepts, can release its locks', async () => {
  await using servers = await startRedisSentinel();
  const client = createSentinel({
    name: servers.name,
    sentinelRootNodes: [...servers.sentinels],
    keyPrefix: 'shop:',
  });
  await client.on('error', () => undefined).connect();
  const locks = createLocks(redisBackend(client as unknown as NodeRedisClient));
  const lease = await locks.acquire('report');
  expect(await client.exists('quorate:lock:{report}')).toBe(1);
  expect(await lease.release()).toBe('released');
  expect((await locks.inspect('report')).holders).toEqual([]);
  await locks.close();
  await client.destroy();
});
