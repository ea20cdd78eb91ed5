// @tier slow
import { redisBus } from '@quorate/transport/redis';
import { Redis } from 'ioredis';
import { expect, it, onTestFinished } from 'vitest';
import { redisPair } from '../../packages/brokers/test/integration/redis-failover.js';

async function startBus(url: string, subject: string) {
  const client = new Redis(url, { lazyConnect: true });
  const bus = redisBus(client);
  onTestFinished(() => bus.close());
  const got: Uint8Array[] = [];
  await bus.start([subject], { message: (bytes) => got.push(bytes), down() {}, up() {} });
  return { bus, got };
}

it('connects a node from before a planned failover with one from after it, in both directions', async () => {
  const pair = await redisPair();
  const earlier = await startBus(pair.url, 'earlier');
  await pair.swapRoles();
  pair.moveAddress();
  const later = await startBus(pair.url, 'later');
  await expect
    .poll(() => {
      earlier.bus.publish('later', Uint8Array.of(1));
      later.bus.publish('earlier', Uint8Array.of(2));
      return [later.got[0]?.[0], earlier.got[0]?.[0]];
    })
    .toEqual([1, 2]);
});
