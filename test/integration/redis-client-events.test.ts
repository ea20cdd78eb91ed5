// What the events of the user's Redis client prove, and what they do not.
import { once } from 'node:events';
import { createLocks } from '@quorate/distributed-lock';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redisInbox } from '@quorate/outbox-and-event-sync/redis';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { expect, it, onTestFinished } from 'vitest';

const ignore = () => undefined;

it('takes locks again after node-redis has emitted errors on a connection that stayed', async () => {
  await using server = await isolated('redis');
  const client = await createClient({ url: server.url, pingInterval: 10 }).on('error', ignore).connect();
  onTestFinished(() => client.destroy());
  await using locks = createLocks(redisBackend(client), { onError: ignore });
  await client.sendCommand(['acl', 'setuser', 'default', '-ping']);
  for (let pings = 0; pings < 3; pings++) await once(client, 'error');
  await client.sendCommand(['acl', 'setuser', 'default', '+ping']);
  expect(await locks.using('report', () => 'done')).toBe('done');
});

it('names the option of a client that has given up', async () => {
  await using server = await isolated('redis');
  const ioredis = new Redis(server.url, { retryStrategy: (times) => (times < 3 ? 10 : null) }).on(
    'error',
    ignore,
  );
  const socket = { reconnectStrategy: (retries: number) => retries < 3 && 10 };
  const nodeRedis = await createClient({ url: server.url, socket }).on('error', ignore).connect();
  await ioredis.ping();
  const inboxes = [ioredis, nodeRedis].map((client) => redisInbox(client, { consumer: 'mailer' }));
  await server.shutDown();
  await expect.poll(() => [ioredis.status, nodeRedis.isOpen]).toEqual(['end', false]);
  for (const inbox of inboxes)
    await expect(inbox.once('1', ignore)).rejects.toThrow(/closed for good.*retryStrategy/);
});
