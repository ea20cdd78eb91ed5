// @tier slow
import { createLocks, LockBackendError, type Locks } from '@quorate/distributed-lock';
import { leaseRowBackend, sessionLockBackend } from '@quorate/distributed-lock/postgres';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { errorCode, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { describe, expect, it } from 'vitest';
import { migrateLocks, pgClient } from './sql-worlds.js';

/** Nothing is waited for that is not there. */
async function within<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const startMs = systemRuntime.monotonic();
  const result = await work();
  expect(systemRuntime.monotonic() - startMs).toBeLessThan(limitMs);
  return result;
}

const failure = (locks: Locks): Promise<unknown> =>
  locks.acquire('key', { waitMs: 60_000 }).catch((error: unknown) => error);

/** The error says why, at the end of its causes. */
function expectRefused(error: unknown): void {
  expect(error).toBeInstanceOf(LockBackendError);
  let cause = error;
  while (cause instanceof Error && cause.cause !== undefined) cause = cause.cause;
  // A connection that is opened just as the server dies is reset.
  expect(errorCode(cause)).toMatch(/^ECONN(REFUSED|RESET)$/);
}

describe('a Redis that is down', () => {
  it('is no lock that is taken: acquire says at once why it failed, and succeeds again later', async () => {
    const server = await isolated('redis');
    const old = new Redis(server.port, { retryStrategy: () => 50 }).on('error', () => undefined);
    const locks = createLocks(redisBackend(old), { onError: () => undefined });
    await (await locks.acquire('key')).release();
    await server.kill();
    expectRefused(await within(5_000, () => failure(locks)));

    const other = new Redis(server.port, { retryStrategy: () => 50 });
    const never = createLocks(redisBackend(other.on('error', () => undefined)), { onError: () => undefined });
    expectRefused(await within(5_000, () => failure(never)));

    await server.restart();
    await expect
      .poll(() =>
        locks.acquire('key').then(
          (lease) => lease.release(),
          () => 'not yet',
        ),
      )
      .toBe('released');
    await Promise.all([locks.close(), never.close()]);
    for (const client of [old, other]) client.disconnect();
    await server.stop();
  });

  it('is told of by node-redis, too', async () => {
    const server = await isolated('redis');
    const client = createClient({ url: server.url, socket: { reconnectStrategy: 50 } });
    await client.on('error', () => undefined).connect();
    const locks = createLocks(redisBackend(client), { onError: () => undefined });
    await (await locks.acquire('key')).release();
    await server.kill();
    expectRefused(await within(5_000, () => failure(locks)));
    await within(8_000, () => locks.close({ drainMs: 500 }));
    client.destroy();
    await server.stop();
  });
});

describe('a PostgreSQL that is down', () => {
  it('does not keep locks from closing', async () => {
    const server = await isolated('postgres');
    const client = pgClient(server.url);
    await migrateLocks(client.db);
    const failures: string[] = [];
    const runtime = createVirtualRuntime();
    const options = { runtime, onError: ({ message }: Error) => failures.push(message) };
    const all = [leaseRowBackend(client.db), sessionLockBackend(client.db)].map((backend) =>
      createLocks(backend, options),
    );
    await Promise.all(all.map((locks, index) => locks.acquire(`held-${String(index)}`)));
    await server.pause();
    let closed = 0;
    for (const locks of all) void locks.close().then(() => closed++);
    await runtime.advance(8_000);
    expect(closed).toBe(2);
    await server.resume();
    await server.stop();
    client.cut();
    await client.end();
  });
});
