// @tier slow
import { conformance } from '@quorate/brokers/conformance';
import { redisBroker } from '@quorate/brokers/redis';
import { startRedisCluster, startRedisSentinel } from '@quorate/testing';
import { Redis } from 'ioredis';
import { describe, it } from 'vitest';
import { brokers, type Opened } from './broker-clients.js';

/** The other checks run on one server. */
const only = (word: string) => ({
  describe: describe.concurrent,
  it: (name: string, run: () => Promise<void>) => (name.includes(word) ? it(name, run) : undefined),
});

conformance({
  name: 'a broker over Redis Cluster conforms',
  runner: only('partitions'),
  timeoutMs: 200_000,
  async setup() {
    const cluster = await startRedisCluster(3);
    const opened: Opened[] = [];
    return {
      async open() {
        const one = await brokers.redisCluster(cluster.masters[0]?.url ?? '', 30_000);
        opened.push(one);
        return one.broker;
      },
      async close() {
        for (const { end } of opened) await end?.();
        await cluster[Symbol.asyncDispose]();
      },
    };
  },
});

conformance({
  name: 'a broker over Redis with Sentinels conforms',
  runner: only('cluster'),
  cluster: true,
  timeoutMs: 200_000,
  async setup() {
    const watched = await startRedisSentinel();
    const redis = new Redis({ sentinels: [...watched.sentinels], name: watched.name }).on(
      'error',
      () => undefined,
    );
    return {
      open: () => redisBroker(redis, { leaseMs: 2_000, onError: () => undefined }),
      async loseServer() {
        // Redis confirms a write before its replica has it.
        await redis.set('last write', '');
        await redis.wait(1, 0);
        await watched.killMaster();
      },
      async close() {
        redis.disconnect();
        await watched[Symbol.asyncDispose]();
      },
    };
  },
});
