/** The two kinds of database, as the code that joins the parts sees them. */
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { isSessionDatabase, type SessionDatabase } from './session-database.js';

/** One of SQL, or one that brings its own stores. */
export type AnyDatabase = SqlDatabase<Dialect> | SessionDatabase;

/** For a function that has a signature for each kind, and behaves alike with both. */
export function asSql(db: AnyDatabase): SqlDatabase<Dialect> {
  return db as SqlDatabase<Dialect>;
}

/** The options by which an outbox or an inbox finds its data, because a session or a transaction of an ORM does not tell. */
export function placeOf(db: AnyDatabase): { readonly schema?: string; readonly db?: SessionDatabase } {
  if (isSessionDatabase(db)) return { db };
  return db.quorateSchema === undefined ? {} : { schema: db.quorateSchema };
}
