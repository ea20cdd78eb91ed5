import { backendConformance } from '@quorate/config-and-naming/conformance';
import { redisBackend } from '@quorate/config-and-naming/redis';
import { isolated, service } from '@quorate/testing';
import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';

const url = await service('redis');
let worlds = 0;

for (const subscribes of [true, false])
  backendConformance({
    name: subscribes ? 'Redis with a subscriber' : 'Redis',
    runner: { describe, it },
    restorable: !subscribes,
    async setup() {
      const client = new Redis(url);
      const subscriber = subscribes ? client.duplicate() : undefined;
      const prefix = `conformance-${String(process.pid)}-${String(++worlds)}`;
      const keys = ['entries', 'times', 'changes', 'revision'].map((name) => `{${prefix}}:${name}`);
      return Promise.resolve({
        backend: redisBackend(client, { subscriber, prefix, pollMs: 50 }),
        async backUp() {
          const dumps = await Promise.all(
            keys.map((key) => client.dumpBuffer(key) as Promise<Buffer | null>),
          );
          return () => {
            const restoring = client.multi().del(...keys);
            for (const [at, key] of keys.entries()) if (dumps[at]) restoring.restore(key, 0, dumps[at]);
            return restoring.exec();
          };
        },
        async close() {
          await client.del(...keys);
          client.disconnect();
          subscriber?.disconnect();
        },
      });
    },
  });

it('confirms the write of a user who may not publish to channels', async () => {
  const server = await isolated('redis');
  const client = new Redis(server.url);
  onTestFinished(async () => {
    client.disconnect();
    await server.stop();
  });
  await client.call('ACL', 'SETUSER', 'default', 'resetchannels');
  expect(await redisBackend(client).publish([{ key: 'flag', value: 'on' }])).toMatchObject({
    state: 'published',
  });
});
