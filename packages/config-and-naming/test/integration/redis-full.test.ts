import { redisBackend } from '@quorate/config-and-naming/redis';
import { expect, it } from 'vitest';
import { ownRedis } from '../../../brokers/test/integration/redis-failover.js';

it('renews keys on a full Redis', async () => {
  const { admin } = await ownRedis();
  const backend = redisBackend(admin, { prefix: 'shop' });
  await backend.publish([
    { key: 'node', value: 'up', ttlMs: 600_000 },
    { key: 'flag', value: 'on' },
  ]);
  const endOf = async (key: string) => Number(await admin.zscore('{shop}:times', key));
  const before = await endOf('node');
  await admin.config('SET', 'maxmemory', 1);
  expect(await backend.renew(['node', 'flag'], 1_200_000)).toEqual(['node', 'flag']);
  expect(await endOf('node')).toBeGreaterThan(before);
  expect(await admin.zcard('{shop}:times')).toBe(1);
});
