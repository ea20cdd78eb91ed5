// @tier slow
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { expect, it, onTestFinished } from 'vitest';
import { sqlCensus } from '../../src/stores/sql/sql-census.js';
import { stores } from './open-stores.js';

it.each(Object.entries(stores).filter(([kind]) => kind !== 'memory'))(
  'an idle worker on %s reads the queues while another reports work without progress',
  async (_, open) => {
    const store = await open();
    onTestFinished(async () => {
      await store.close();
    });
    const census = sqlCensus(store.db as SqlDatabase<Dialect>);
    for (const silent of [false, true]) {
      await census.reports.write('holder', JSON.stringify([{ name: 'job', silent }]));
      expect(await census.hasWork()).toBe(silent);
    }
  },
);
