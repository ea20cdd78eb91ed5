// @tier slow
import { type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { workLimits, workTransaction } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import type { SqlDatabase } from '@quorate/sql';
import { createCoordinator, defineSaga, saga, tccSagaEvents } from '@quorate/tcc-saga';
import { Pool } from 'pg';
import { afterAll, expect, it } from 'vitest';
import { deferred, sagaDatabase } from './support.js';

const database = await sagaDatabase();
const { db } = database;
afterAll(() => database.drop());

it('a step whose transaction cannot begin loses no attempt', async () => {
  let refusals = 3;
  const scarce: SqlDatabase = {
    dialect: db.dialect,
    query: (...call) => db.query(...call),
    session: (...call) => db.session(...call),
    transaction: (...call) =>
      refusals-- > 0 ? Promise.reject(new Error('too many connections')) : db.transaction(...call),
  };
  const pay = defineSaga('pay', (s) =>
    s.transaction('book', { run: (_tx, { attempt }) => attempt, retry: { attempts: 1 } }),
  );
  await using coordinator = createCoordinator({ db: scarce, definitions: [pay], onError: () => undefined });
  await coordinator.start();
  const { id } = await coordinator.begin(pay, { input: undefined });
  expect(await coordinator.wait(id)).toMatchObject({ status: 'completed', result: 1 });
});

it('a saga is claimed, renewed and stored while the pool has no connection', async () => {
  const pool = new Pool({ connectionString: database.url, max: 1 });
  const taken = await pool.connect();
  const done = deferred();
  const order = saga('order').step('a', { run: () => done.promise, compensate: 'none', timeoutMs: 600_000 });
  const { id } = await createCoordinator({ db, definitions: [order] }).begin(order, { input: null });
  const row = async () =>
    (await db.query('select status, fence::int, next_run_at from saga_instance where id = $1', [id])).rows[0];
  const coordinator = createCoordinator({ db: pgDatabase(pool), definitions: [order], leaseMs: 6_000 });
  await coordinator.start();
  const claimed = await row();
  await expect.poll(row).not.toEqual(claimed);
  done.resolve();
  await expect.poll(row).toMatchObject({ status: 'completed', fence: 1 });
  await coordinator.close();
  taken.release();
  await pool.end();
});

it.each([1, 3])("a step's wait for a pool of %i does not count against its time limit", async (max) => {
  const pool = new Pool({ connectionString: database.url, max });
  const inPool = (work: () => Promise<void>) => workTransaction(pgDatabase(pool), workLimits(), work);
  const released = deferred();
  // Of three connections, such transactions get two.
  const holders = [1, 2].map(() => inPool(() => released.promise));
  const begun = deferred();
  const run = async (): Promise<void> => {
    begun.resolve();
    await (max === 1 ? pool.query('select 1') : inPool(() => Promise.resolve()));
  };
  const order = saga('queued').step('a', {
    run,
    compensate: 'none',
    timeoutMs: 3_000,
    retry: { attempts: 1 },
  });
  const { id } = await createCoordinator({ db, definitions: [order] }).begin(order, { input: null });
  const coordinator = createCoordinator({ db: pgDatabase(pool), definitions: [order], leaseMs: 600_000 });
  await coordinator.start();
  await begun.promise;
  await sleep(systemRuntime, 3_100);
  released.resolve();
  await Promise.all(holders);
  expect((await coordinator.wait(id)).status).toBe('completed');
  await coordinator.close();
  await pool.end();
});

it('a process that thaws after its lease begins no further step', async () => {
  let pausedMs = 0;
  const runtime: Runtime = { ...systemRuntime, monotonic: () => systemRuntime.monotonic() + pausedMs };
  const ran: string[] = [];
  const step = (name: string) => ({ run: () => ran.push(name), compensate: 'none' as const });
  const order = saga('thaw').step('a', step('a')).step('b', step('b'));
  const lost = deferred();
  const subscriptions = [
    tccSagaEvents.step.subscribe(({ point }) => {
      if (point === 'decided') pausedMs = 900_000;
    }),
    tccSagaEvents.leaseLost.subscribe(() => {
      lost.resolve();
    }),
  ];
  await using coordinator = createCoordinator({ db, runtime, definitions: [order], leaseMs: 600_000 });
  await coordinator.start();
  await coordinator.begin(order, { input: null });
  await lost.promise;
  for (const leave of subscriptions) leave();
  expect(ran).toEqual(['a']);
});
