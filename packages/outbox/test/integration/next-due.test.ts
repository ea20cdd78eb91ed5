import { createOutbox } from '@quorate/outbox';
import { expect, it } from 'vitest';
import { nextDueMs } from '../../src/stores/relay/next-due.js';
import { outboxDatabase } from './support.js';

const HOUR_MS = 3_600_000;

it('PostgreSQL finds the next scheduled message of a topic without reading the others', async () => {
  await using fixture = await outboxDatabase();
  const { db } = fixture;
  const messages = Array.from({ length: 2_000 }, (_, n) => ({
    topic: 't',
    payload: n,
    delayMs: HOUR_MS + n,
  }));
  await db.transaction((tx) => createOutbox().publish(tx, messages));
  await db.query('analyze');

  // The counters of an open transaction are not reset meanwhile.
  await db.transaction(async (tx) => {
    const rowsRead = async () => {
      const { rows } = await tx.query(`select sum(pg_stat_get_xact_tuples_returned(oid)) as count
        from pg_class where relname like 'outbox_scheduled%'`);
      return Number(rows[0]?.['count']);
    };
    const before = await rowsRead();
    expect(await nextDueMs(tx, ['t'])).toBeGreaterThan(HOUR_MS / 2);
    expect((await rowsRead()) - before).toBeLessThan(100);
  });
});
