// @tier slow
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { createCoordinator, defineSaga } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { testCalls } from './call-kit.js';
import { type OpenStore, stores } from './open-stores.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('calls on %s', (kind) => {
  let store: OpenStore | undefined;
  beforeAll(async () => {
    store = await stores[kind]?.();
  });
  afterAll(() => store?.close());

  testCalls(() => store?.db);

  it('runs sagas before the table of pruning is migrated, and prunes none', async () => {
    const db = store?.db as SqlDatabase<Dialect>;
    await db.query('drop table saga_instance_pruned');
    const order = defineSaga('unmigrated', (s) => s.step('a', { run: () => 1 }));
    await using coordinator = createCoordinator({ db, definitions: [order], pollMs: 20 });
    await coordinator.begin(order, { id: 'polled', input: null });
    await coordinator.start();
    await coordinator.begin(order, { id: 'at once', input: null });
    await coordinator.begin(order, { id: 'labelled', input: null, labels: { a: 'b' } });
    for (const id of ['polled', 'at once', 'labelled'])
      expect(await coordinator.wait(id)).toMatchObject({ status: 'completed' });
    await expect(coordinator.prune({ olderThanMs: 0 })).rejects.toMatchObject({ code: 'SCHEMA_MISSING' });
  });
});
