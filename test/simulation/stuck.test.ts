// @tier slow
// The matrix's second table, as far as it runs in virtual time. `npm run test:night -- silence` prints it.
import { afterAll, it } from 'vitest';
import type { Timings } from '../silence/days.js';
import { type StuckRow, throughStuckDay } from '../silence/stuck-days.js';
import { tableOf } from '../silence/table.js';
import { rows as commits } from './stuck/commits.js';
import { rows as followers } from './stuck/followers.js';
import { rows as groups } from './stuck/groups.js';
import { rows as workers } from './stuck/workers.js';

const results = new Map<string, Timings>();

const rows = [...workers, ...groups, ...followers, ...commits];

/** The first row of a part stays calm for longer than any of its bounds, so that a false alarm would show. */
function calmMsOf(row: StuckRow): number {
  const same = rows.filter(({ part }) => part === row.part);
  return 8_000 + (same[0] === row ? Math.max(...same.map(({ withinMs }) => withinMs)) : 0);
}

for (const row of rows)
  it(`${row.part} tells the truth when ${row.day}`, async () => {
    results.set(`${row.part}: ${row.day} (${row.becomes})`, await throughStuckDay(row, calmMsOf(row)));
  });

afterAll(() => {
  if (process.env['TEST_TIER'] === 'night') console.log(tableOf(results, ['told the truth', 'back']));
});
