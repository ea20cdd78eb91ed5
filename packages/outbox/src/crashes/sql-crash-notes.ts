import type { Dialect, SqlDatabase } from '@quorate/sql';
import { urgently } from '../database/history.js';
import { runPlain } from '../database/plain-sql.js';
import type { SharedText } from './crash-notes.js';

/** The record of crashes in the outbox's tables. */
export function sqlCrashNotes(database: SqlDatabase<Dialect>): SharedText {
  const db = urgently(database);
  return {
    async read() {
      const { rows } = await runPlain<{ notes: string }>(db, 'select notes from outbox_crash_notes');
      return rows[0]?.notes ?? '';
    },
    async swap(expected, next) {
      const text = 'update outbox_crash_notes set notes = ? where singleton = 1 and notes = ?';
      return (await runPlain(db, text, [next, expected])).rowCount > 0;
    },
  };
}
