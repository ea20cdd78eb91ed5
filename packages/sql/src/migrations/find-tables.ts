import type { Dialect, SqlDatabase } from '../contract.js';

const TABLE = 'quorate_migration';
const TIMEOUT_MS = 5_000;

/** The tables of migrations, each as its schema or prefix and its name. */
const SEARCH: Readonly<Record<Dialect, string>> = {
  postgres: `select (case when pg_table_is_visible(c.oid) then '' else n.nspname || '_' end || c.relname)::text as name
    from pg_class c join pg_namespace n on n.oid = c.relnamespace where c.relname = '${TABLE}'`,
  mysql: `select table_name as name from information_schema.tables where table_schema = database() and table_name like '%${TABLE}'`,
  sqlite: `select name from sqlite_master where type = 'table' and name like '%${TABLE}'`,
};

/** For a message about a missing table: the schema that `db` looks in, and the others that have tables of ours. Never rejects. */
export async function whereTablesAre(db: SqlDatabase<Dialect>): Promise<string> {
  const describe = (schema: string): string =>
    schema === '' ? 'without a schema' : `in the schema "${schema}"`;
  const own = db.quorateSchema ?? '';
  const { rows } = await db
    .query<{ readonly name: unknown }>(SEARCH[db.dialect], undefined, { timeoutMs: TIMEOUT_MS })
    .catch(() => ({ rows: [] }));
  const others = rows
    .map(({ name }) => String(name).slice(0, -TABLE.length).replace(/_$/, ''))
    .filter((schema) => schema !== own)
    .sort();
  const found =
    others.length === 0 ? '' : `, but there are tables of Quorate ${others.map(describe).join(' and ')}`;
  return `looked ${describe(own)}${found}`;
}
