/**
 * JSON columns cross the drivers as text, because each driver encodes arrays and strings in its own way.
 *
 * In a row, a string in such a column is JSON text, and `null` is SQL's NULL. So a JSON string and JSON's null stay text.
 */
import { quoteIdentifier, type ServerDialect, type SqlConnection } from '@quorate/sql';

/** PostgreSQL's types `json` and `jsonb`. */
export const JSON_TYPE_OIDS = [114, 3802];

/** Finds the JSON columns among `columns`. */
export async function jsonColumns(
  db: SqlConnection,
  dialect: ServerDialect,
  { table, columns }: { readonly table: string; readonly columns: readonly string[] },
): Promise<readonly string[]> {
  const quote = (name: string): string => quoteIdentifier(dialect, name);
  if (dialect === 'postgres') {
    const { rows } = await db.query<{ name: string }>(
      `select attname::text as name from pg_attribute join pg_type as t on t.oid = atttypid
       where attrelid = $1::text::regclass and coalesce(nullif(t.typbasetype, 0), t.oid) in (${JSON_TYPE_OIDS.join()})`,
      [quote(table)],
    );
    return columns.filter((column) => rows.some(({ name }) => name === column));
  }
  // JSON is a type in MySQL and a constraint in MariaDB; only the definition shows both.
  const { rows } = await db.query<{ 'Create Table'?: string }>(`show create table ${quote(table)}`);
  const definition = rows[0]?.['Create Table']?.toLowerCase() ?? '';
  return columns.filter((column) => {
    const name = quote(column).toLowerCase();
    return definition.includes(`${name} json`) || definition.includes(`json_valid(${name})`);
  });
}

/** Converts the text of a JSON column to its value in a row. */
export function fromJsonText(text: unknown, parse: (text: string) => unknown = JSON.parse): unknown {
  return typeof text !== 'string' || /^\s*["n]/.test(text) ? text : parse(text);
}

/** Converts a value in a row to the text of its JSON column. */
export function toJsonText(value: unknown): string | null {
  return value === null || typeof value === 'string' ? value : JSON.stringify(value);
}
