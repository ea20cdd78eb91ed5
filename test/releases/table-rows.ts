// Saves the rows and sequences of a database as statements that any version of its server runs.
import { isUtf8 } from 'node:buffer';
import { type Dialect, quoteIdentifier, type SqlDatabase } from '@quorate/sql';
import { escape } from 'mysql2';

const COLUMNS = {
  postgres: `select table_name::text as owner, column_name::text as name from information_schema.columns
    where table_schema = $1 order by table_name, ordinal_position`,
  mysql: `select table_name as owner, column_name as name from information_schema.columns
    where table_schema = database() order by table_name, ordinal_position`,
  sqlite: `select t.name as owner, c.name from sqlite_master as t, pragma_table_info(t.name) as c
    where t.type = 'table' order by t.name = 'sqlite_sequence', t.name, c.cid`,
};

/** An expression for a value. PostgreSQL and SQLite write the literal themselves. */
const VALUE = {
  postgres: (column: string) => `quote_nullable(${column})`,
  mysql: (column: string) => `cast(${column} as binary)`,
  sqlite: (column: string) => `quote(${column})`,
};

function mysqlLiteral(value: unknown): string {
  return escape(Buffer.isBuffer(value) && isUtf8(value) ? value.toString() : (value as Buffer | null));
}

/** The statements replace the rows that the migrations put in. */
export async function saveRows(db: SqlDatabase<Dialect>, schema?: string): Promise<string[]> {
  const { dialect } = db;
  const { rows: columns } = await db.query<{ owner: string; name: string }>(
    COLUMNS[dialect],
    dialect === 'postgres' ? [schema ?? 'public'] : [],
  );
  // In the other dialects, a schema is a prefix of the tables' names.
  const prefix = dialect === 'postgres' && schema !== undefined ? `${schema}.` : '';
  const statements: string[] = [];
  for (const ownName of new Set(columns.map(({ owner }) => owner))) {
    // The 4,096 rows of this table never change.
    if (ownName.endsWith('outbox_lock')) continue;
    const table = prefix + ownName;
    const names = columns
      .filter(({ owner }) => owner === ownName)
      .map(({ name }) => quoteIdentifier(dialect, name));
    const list = names.map((name, at) => `${VALUE[dialect](name)} as c${at}`);
    const { rows } = await db.query(`select ${list.join(', ')} from ${table}`);
    const tuples = rows.map(
      (row) =>
        `(${Object.values(row)
          .map(dialect === 'mysql' ? mysqlLiteral : String)
          .join(', ')})`,
    );
    const overriding = dialect === 'postgres' ? ' overriding system value' : '';
    statements.push(`delete from ${table}`);
    if (rows.length > 0)
      statements.push(`insert into ${table} (${names.join(', ')})${overriding} values ${tuples.join(', ')}`);
  }
  if (dialect !== 'postgres') return statements;
  const { rows: sequences } = await db.query<{ text: string }>(
    `select format('select setval(%L, %s)', '${prefix}' || sequencename, last_value) as text from pg_sequences where last_value is not null`,
  );
  return [...statements, ...sequences.map(({ text }) => text)];
}
