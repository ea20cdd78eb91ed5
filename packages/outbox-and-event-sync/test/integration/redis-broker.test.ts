import { redisBroker, type StreamsRedis } from '@quorate/outbox-and-event-sync/redis';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { service } from '@quorate/testing';
import { Redis } from 'ioredis-newest';
import { expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';

it('takes over from a dead member whose oldest entries were trimmed, though pages come back empty', async () => {
  const redis = new Redis(await service('redis'));
  onTestFinished(() => redis.disconnect());
  const prefix = newName();
  const stream = `${prefix}:topic:placed`;
  await using broker = redisBroker(redis, { prefix });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(
    Array.from({ length: 30 }, (_, n) => message('placed', 'a', n)),
    NEVER,
  );
  await redis.xreadgroup('GROUP', 'mailer', 'dead', 'COUNT', 29, 'STREAMS', stream, '>');
  await redis.xtrim(stream, 'MAXLEN', 3);

  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { maxInFlight: 1 });
  await expect.poll(() => seen).toEqual([27, 28, 29]);
});

it('begins again with the entries that it gave up, when a late renewal brings its lease back', async () => {
  const redis = new Redis(await service('redis'));
  onTestFinished(() => redis.disconnect());
  // Only the member's clock passes the end of the lease, never that of Redis.
  const leaseMs = 900_000;
  const runtime = createVirtualRuntime({ seed: 1 });
  const held = new Map<string, { reached: () => void; released: Promise<void> }>();
  /** Holds back the next answer to a command. */
  const hold = (command: string) => {
    const [reached, released] = [deferred(), deferred()];
    held.set(command, { reached: reached.resolve, released: released.promise });
    return { reached: reached.promise, release: released.resolve };
  };
  const slow = (client: StreamsRedis): StreamsRedis => ({
    duplicate: (options) => slow(client.duplicate(options)),
    multi: (commands) => client.multi(commands),
    disconnect: () => client.disconnect(),
    on: (event, listener) => client.on(event, listener),
    async call(command, ...args) {
      const answer = await client.call(command, ...args);
      const gate = held.get(command);
      held.delete(command);
      gate?.reached();
      await gate?.released;
      return answer;
    },
  });
  const prefix = newName();
  await using broker = redisBroker(slow(redis), { prefix, leaseMs, runtime });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(
    [1, 2, 3].map((n) => message('placed', 'a', n)),
    NEVER,
  );
  await redis.xreadgroup('GROUP', 'mailer', 'dead', 'COUNT', 3, 'STREAMS', `${prefix}:topic:placed`, '>');

  const seen: unknown[] = [];
  const firstPage = hold('XAUTOCLAIM');
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { maxInFlight: 1 });
  await firstPage.reached;
  const renewal = hold('EVAL');
  await runtime.advance(leaseMs / 3);
  await renewal.reached;
  await runtime.advance((2 * leaseMs) / 3);
  // The first page arrives after the end of the lease, and the second after the renewal.
  const secondPage = hold('XAUTOCLAIM');
  firstPage.release();
  await secondPage.reached;
  const trimming = hold('XINFO');
  renewal.release();
  await trimming.reached;
  trimming.release();
  secondPage.release();

  await expect.poll(() => seen).toContain(3);
  expect(seen).toEqual([1, 2, 3]);
});
