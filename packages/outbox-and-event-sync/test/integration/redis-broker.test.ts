import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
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
