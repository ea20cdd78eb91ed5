// @tier slow
import { errorCode } from '@quorate/runtime';
import { startPostgres } from '@quorate/testing';
import pg from 'pg';
import { quorate } from 'quorate';
import { createLogRelay, createOutboxSlot } from 'quorate/outbox';
import { pgDatabase } from 'quorate/sql/pg';
import { afterAll, expect, it } from 'vitest';

const server = await startPostgres();
const pool = new pg.Pool({ connectionString: server.url });
await createOutboxSlot(pgDatabase(pool), 'shop');
afterAll(async () => {
  await pool.end();
  await server.stop();
});

function reports() {
  const [warnings, errors] = [[] as Error[], [] as Error[]];
  const logger = { error: (error: Error) => void warnings.push(error) };
  return { warnings, errors, options: { logger, onError: (error: Error) => void errors.push(error) } };
}

it('warns once that `events` get nothing from a slot, and is degraded until a log relay reads it', async () => {
  const { warnings, errors, options } = reports();
  const handled: unknown[] = [];
  const events = { placed: ({ payload }: { payload: unknown }) => void handled.push(payload) };
  await using q = await quorate({ db: pool, outbox: { slot: 'shop' }, events, ...options });
  await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'placed', payload: 1 }));
  await expect
    .poll(() => q.health())
    .toMatchObject({ status: 'degraded', lastError: { code: 'SLOT_NOT_READ' } });

  await using relay = createLogRelay({
    db: q.db,
    slot: 'shop',
    connect: () =>
      new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
    publish: events,
    deadLetter: () => undefined,
  });
  await relay.start();
  await expect.poll(() => [q.health().status, handled]).toEqual(['working', [1]]);
  expect(warnings.map(({ cause }) => errorCode(cause))).toEqual(['SLOT_NOT_READ']);
  expect(warnings[0]?.message).toContain('createLogRelay');
  expect(errors).toEqual([]);
});

it('warns when the handlers are given to start, and not while there are none', async () => {
  const { warnings, options } = reports();
  await using q = await quorate({ db: pool, outbox: { slot: 'shop' }, ...options });
  expect([warnings, q.health().status]).toEqual([[], 'working']);
  await q.start({ placed: () => undefined });
  expect(warnings).toHaveLength(1);
});
