// @tier slow
import { systemRuntime } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { NOW_MS } from '@quorate/sql/internal';
import { createCoordinator, type MemoryStore } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { PostgresClaims } from '../../src/stores/postgres/postgres-claims.js';
import { sqlPositions } from '../../src/stores/sql/sql-positions.js';
import { testContention } from './contention-kit.js';
import { type OpenStore, stores } from './open-stores.js';

describe.each(Object.entries(stores))('on %s', (kind, openStore) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await openStore();
  });
  afterAll(() => store.close());
  const db = () => store.db as SqlDatabase<Dialect>;

  testContention<SqlTransaction<Dialect>>({
    open: (options) => createCoordinator({ db: store.db, ...options }),
    expire(id, agoMs = 0) {
      if (kind === 'memory')
        return (store.db as MemoryStore).renew(
          [1, 2].map((fence) => ({ id, fence, mailCount: 0 })),
          -agoMs,
        );
      const due =
        kind === 'postgres'
          ? `next_run_at = now() - interval '${String(agoMs)} ms'`
          : `next_run_ms = ${NOW_MS[db().dialect]} - ${String(agoMs)}`;
      return db().query(`update saga_instance set ${due} where id = '${id}'`);
    },
    locks: ['postgres', 'mysql'].includes(kind)
      ? {
          transaction: (work) => db().transaction(work, { retry: 0 }),
          expireNotes: () => db().query(`update saga_instance_worker set expires_at = 0 where report = '[]'`),
        }
      : undefined,
  });

  if (kind !== 'postgres') return;

  it('claims a moved row at once, although its scans start after the new time', async () => {
    const claims = new PostgresClaims(db() as SqlDatabase, { ...systemRuntime, monotonic: () => 0 });
    const claim = (limit: number) =>
      claims.claim('me', [{ name: 'scanned', version: 1 }], limit, 3_600_000, true);
    await db().query(
      `insert into saga_instance (id, definition, version, shape, status, input, state, deadline_ms, next_run_at, fence, attempts)
       select n, 'scanned', 1, '', 'running', '1', '{}', 0, now() - (400 - n) * interval '1 microsecond', 0, 0 from generate_series(1, 300) n`,
    );
    await claim(260).then(() => claim(1));
    await db().query(
      `update saga_instance set version = 2, next_run_at = now() - interval '1 hour' where id = '299'`,
    );
    await sqlPositions(db()).moveToFront('scanned', ['300']);
    expect(await claim(1)).toMatchObject([{ id: '300' }]);
  });
});
