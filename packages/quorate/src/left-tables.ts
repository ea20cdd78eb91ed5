/** Notices a service that has run without the option `schema`, and begins to use it without its rows. */
import { type ErrorReporter, QuorateError } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';

const LIMIT = { timeoutMs: 2_000 };

/** A service that has done any work has rows in one of these. */
const WITNESSES = [
  'tx_barrier',
  'inbox_seen',
  'saga_instance',
  'outbox_message',
  'outbox_recurring',
  'quorate_lock',
];

/** The tables that a statement finds without a schema. On PostgreSQL, the search path may lead to the schema itself. */
const VISIBLE: Readonly<Record<Dialect, string>> = {
  postgres: `select relname::text as name from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where relkind = 'r' and pg_table_is_visible(c.oid) and nspname <> $1`,
  mysql: 'select table_name as name from information_schema.tables where table_schema = database()',
  sqlite: `select name from sqlite_master where type = 'table'`,
};

/** Call this when the tables of a schema have just been created. Never rejects. */
export async function warnOfTablesLeftBehind(db: SqlDatabase<Dialect>, warn: ErrorReporter): Promise<void> {
  if (db.quorateSchema === undefined) return;
  const withRows: string[] = [];
  for (const table of await witnessesOutside(db).catch(() => [])) {
    // The role may have no right to read it.
    const found = await db.query(`select 1 from ${table} limit 1`, undefined, LIMIT).catch(() => undefined);
    if (found !== undefined && found.rows.length > 0) withRows.push(table);
  }
  if (withRows.length === 0) return;
  const problem =
    `the schema "${db.quorateSchema}" is new and empty, while ${withRows.join(', ')} outside it have rows. If they are this service's, ` +
    'it has forgotten them: stop it, and follow "Move to a schema" in the manual. If they are another application\'s, ignore this';
  warn(new QuorateError('TABLES_LEFT_BEHIND', problem), 'the option schema moves no rows');
}

async function witnessesOutside(db: SqlDatabase<Dialect>): Promise<string[]> {
  const values = db.dialect === 'postgres' ? [db.quorateSchema] : undefined;
  const { rows } = await db.query<{ name: unknown }>(VISIBLE[db.dialect], values, LIMIT);
  return WITNESSES.filter((table) => rows.some(({ name }) => String(name) === table));
}
