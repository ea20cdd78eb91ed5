// @tier slow
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest';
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
      const coordinator = createCoordinator({ db, leaseMs: 600_000, timeoutMs: 600_000, pollMs: 50 });
      onTestFinished(() => coordinator.close());
      return coordinator;
    },
    transaction: (work) => db.transaction(work),
    async rows() {
      const tables = ['', '_label', '_progress'].map((suffix) => `select id from saga_instance${suffix}`);
      return (await db.query(tables.join(' union all '))).rows.length;
    },
  });
});
