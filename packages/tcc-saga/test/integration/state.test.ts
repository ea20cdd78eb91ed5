// @tier slow
import { NonRetryableError } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { barrier, createCoordinator, defineTask, taskClient } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { testStateAndTasks } from './state-kit.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('on %s', (kind) => {
  let store: OpenStore | undefined;
  let db: SqlDatabase<Dialect>;
  beforeAll(async () => {
    store = await stores[kind]?.();
    db = store?.db as SqlDatabase<Dialect>;
  });
  afterAll(() => store?.close());

  testStateAndTasks<SqlTransaction<Dialect>>({
    open() {
      const coordinator = createCoordinator({
        db,
        leaseMs: 600_000,
        timeoutMs: 600_000,
        pollMs: 50,
        onError: () => undefined,
      });
      onTestFinished(() => coordinator.close());
      return coordinator;
    },
    transaction: (work) => db.transaction(work),
    async rows() {
      const tables = ['', '_label', '_progress'].map((suffix) => `select id from saga_instance${suffix}`);
      return (await db.query(tables.join(' union all '))).rows.length;
    },
  });

  it('a barrier takes a retried task for the same, and the next one with its id for another', async () => {
    const charges: number[] = [];
    let isBroken = true;
    const task = defineTask('charge', async (amount: number, call) => {
      await db.transaction((tx) => barrier(tx, call, () => void charges.push(amount)));
      if (isBroken) throw new NonRetryableError('no receipt');
    });
    await using coordinator = createCoordinator({ db, definitions: [task], onError: () => undefined });
    const tasks = taskClient(coordinator, task);
    const run = (input: number) =>
      tasks.begin({ id: 'charge', input, onceForMs: 0 }).then(() => coordinator.drain());
    await run(1);
    isBroken = false;
    expect(await tasks.retry('charge')).toBe('retried');
    await coordinator.drain();
    await run(1);
    await tasks.begin({ id: 'charge', input: 2, onceForMs: 0 });
    expect(await tasks.remove('charge')).toBe('removed');
    await run(3);
    expect([charges, (await tasks.read('charge'))?.status]).toEqual([[1, 1, 3], 'completed']);
  });
});
