// @tier slow
import { type Backend, openConfig } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { redisBackend } from '@quorate/config-and-naming/redis';
import { randomId, type Runtime, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase, service } from '@quorate/testing';
import { Redis } from 'ioredis';
import pg from 'pg';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const schemas = { blocked: z.array(z.number()).default([]) };
/** A thousand times slower than real time, so that no poll and no time limit ends a wait. */
const runtime: Runtime = {
  ...systemRuntime,
  monotonic: () => systemRuntime.monotonic() / 1_000,
  setTimer: (delayMs, run) => systemRuntime.setTimer(delayMs * 1_000, run),
};

async function blockTwenty(backend: Backend): Promise<readonly number[]> {
  await using config = await openConfig({ backend, runtime, namespace: 'shop', schemas });
  for (let user = 0; user < 20; user++) await config.publish({ blocked: [...config.get('blocked'), user] });
  return config.get('blocked');
}

it('a publisher reads its own values without a poll of PostgreSQL', async () => {
  await using database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => undefined);
  try {
    const db = pgDatabase(pool);
    await migrate(db, configSchema);
    expect(await blockTwenty(postgresBackend(db, { runtime }))).toHaveLength(20);
  } finally {
    await pool.end();
  }
});

it('a publisher reads its own values without a poll of Redis', async () => {
  const client = new Redis(await service('redis'));
  onTestFinished(() => {
    client.disconnect();
  });
  await client.ping();
  expect(await blockTwenty(redisBackend(client, { runtime, prefix: randomId(runtime) }))).toHaveLength(20);
});

it('a publish resolves under fake timers, even if the watch never brings its release', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const other = memoryBackend();
  const backend: Backend = { ...memoryBackend(), watch: (...call) => other.watch(...call) };
  await using config = await openConfig({ backend, namespace: 'shop', schemas });
  expect((await config.publish({ blocked: [1] })).version).toBe(1);
});
