/** The table `saga_instance_progress`. */
import { type Dialect, isUndefinedTable, type SqlDatabase } from '@quorate/sql';
import { textOf, unprepared, withSchema } from '@quorate/sql/internal';
import { ask } from './housekeeping.js';
import { marks } from './portable-rows.js';
import type { ProgressStore } from './store.js';

const UPDATE = 'update saga_instance_progress set steps = ?, fence = ? where id = ? and fence <= ?';
const INSERT = 'insert into saga_instance_progress (steps, fence, id) values (?, ?, ?)';

/** `Store.progress` in a database. */
export function progressTable(db: SqlDatabase<Dialect>): ProgressStore {
  const unlessPresent = db.dialect === 'mysql' ? 'on duplicate key update id = id' : 'on conflict do nothing';
  return {
    // No upsert: the foreign key makes an insert lock the saga's row, and a renewal would skip that row.
    write: ({ id, fence }, steps) =>
      withSchema('tccSagaSchema', async () => {
        const { rowCount } = await ask(db, UPDATE, steps, fence, id, fence);
        if (rowCount === 0) await ask(db, `${INSERT} ${unlessPresent}`, steps, fence, id);
      }),
    async read(ids) {
      const { rows } = await ask<{ id: string | Uint8Array; steps: string }>(
        unprepared(db),
        `select p.id, p.steps from saga_instance_progress p join saga_instance s on s.id = p.id and s.fence = p.fence
         where p.id in (${marks(ids)})`,
        ...ids,
      ).catch((error: unknown) => {
        // The command and the inspector also read the tables of earlier releases.
        if (isUndefinedTable(error)) return { rows: [] };
        throw error;
      });
      return new Map(rows.map(({ id, steps }) => [textOf(id), steps]));
    },
  };
}
