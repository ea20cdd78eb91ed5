// @tier slow
// PostgreSQL's statistics know nothing of a copy that has just been filled, and a replica does not pull while it compacts.
import type { ReplicaStore } from '@quorate/replication-adapters';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { countedPostgres, freshDatabase } from '@quorate/testing';
import { expect, it } from 'vitest';
import { sql } from '../../src/sql.gen.js';
import { append, contentOf, openLog } from '../deleted-keys.js';

const KEYS = Array.from({ length: 500 }, (_, at) => `key/${at}`);
const HISTORY = [...KEYS, ...KEYS, ...KEYS.slice(100).map((key) => `-${key}`), 'last'];

interface Plan {
  readonly 'Actual Loops': number;
  readonly 'Actual Rows': number;
  readonly 'Rows Removed by Filter'?: number;
  readonly Plans?: readonly Plan[];
}

/** The rows that all steps of a plan have handled. The server's counters leave out those that a join compares in memory. */
function rowsOf(plan: Plan): number {
  const own = plan['Actual Loops'] * (plan['Actual Rows'] + (plan['Rows Removed by Filter'] ?? 0));
  return (plan.Plans ?? []).reduce((sum, step) => sum + rowsOf(step), own);
}

it.each(['no copy', 'another copy', 'this copy'])(
  'a store reads few rows when the statistics describe %s',
  async (known) => {
    await using database = await freshDatabase('postgres');
    await using counted = countedPostgres(database.url);
    const db = pgDatabase(counted.client);
    const [other, store] = [await sqlStore(db, { name: 'other' }), await sqlStore(db, { name: 'new' })];
    const fill = async (copy: ReplicaStore) => append(await openLog(copy), HISTORY);
    await db.query('alter table quorate_entry set (autovacuum_enabled = off)');
    await fill(other);
    if (known === 'another copy') await db.query('analyze quorate_entry');
    await fill(store);
    if (known === 'this copy') await db.query('analyze quorate_entry');

    const reads = {
      load: () => store.load(),
      peek: () => store.peek?.(),
      get: () => store.get('missing'),
      keys: () => store.keys?.({ from: 'key/', before: undefined }, 10),
    };
    for (const [name, read] of Object.entries(reads))
      expect.soft(await counted.readsOf(read), name).toBeLessThan(50);

    const to = HISTORY.length - 1;
    const { rows } = await counted.client.query<{ 'QUERY PLAN': [{ Plan: Plan }] }>(
      `explain (analyze, timing off, format json) ${sql['compact.postgres']}`,
      ['new', to, to, 0, 0],
    );
    expect(rows[0] && rowsOf(rows[0]['QUERY PLAN'][0].Plan)).toBeLessThan(20 * HISTORY.length);
    expect(await contentOf(store)).toEqual([...KEYS.slice(0, 100), 'last']);
    expect(await contentOf(other)).toEqual(HISTORY);
  },
);
