import type { Dialect, SqlDatabase } from '@quorate/sql';
import { emptiedTableError } from '../database/emptied-table.js';
import { urgently } from '../database/history.js';
import { runPlain } from '../database/plain-sql.js';
import type { SharedText } from './crash-notes.js';

/** The record of crashes in the outbox's tables. */
export function sqlCrashNotes(database: SqlDatabase<Dialect>): SharedText {
  const db = urgently(database);
  let hasRow = true;
  return {
    async read() {
      const { rows } = await runPlain<{ notes: string }>(db, 'select notes from outbox_crash_notes');
      hasRow = rows.length > 0;
      return rows[0]?.notes ?? '';
    },
    async swap(expected, next) {
      if (!hasRow) throw emptiedTableError('outbox_crash_notes');
      const text = 'update outbox_crash_notes set notes = ? where singleton = 1 and notes = ?';
      return (await runPlain(db, text, [next, expected])).rowCount > 0;
    },
  };
}
