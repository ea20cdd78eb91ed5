import type { Dialect, SqlDatabase } from '@quorate/sql';
import { withAnyDatabase } from '@quorate/sql/internal/open-database';
import type { EventDatabase } from '../database/event-database.js';

/** The database of a command. */
export type CommandDatabase = SqlDatabase<Dialect> | EventDatabase;

/** Opens the database of `--database`, of whatever kind, for as long as `work` takes. */
export function withOutbox<T>(
  values: Readonly<Record<string, string>>,
  work: (db: CommandDatabase) => Promise<T>,
): Promise<T> {
  return withAnyDatabase(values, work, work);
}
