import { redisStore, redisTarget } from '@quorate/replication-adapters/redis';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { expect, it, onTestFinished } from 'vitest';

it.each([
  ['a store', (client: Redis) => redisStore(client).load()],
  ['a copy of PostgreSQL', (client: Redis) => redisTarget(client).hasCopy()],
])('%s in a Redis that may evict it causes a warning', async (_, use) => {
  await using server = await isolated('redis');
  const client = new Redis(server.port, '127.0.0.1');
  await client.config('SET', 'maxmemory-policy', 'allkeys-lru');
  const warnings: string[] = [];
  const hear = ({ message }: Error): void => void warnings.push(message);
  process.on('warning', hear);
  onTestFinished(() => void process.off('warning', hear));
  await use(client);
  await expect.poll(() => warnings.join()).toMatch(/maxmemory-policy is allkeys-lru/);
  await client.quit();
});
