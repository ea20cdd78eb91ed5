/** The foreign keys that refer to a table, with their columns and indexes. */
import { quoteIdentifier, type SqlConnection } from '@quorate/sql';
import { columnNames, tablePath } from './table-layout.js';
import type { Table } from './table.js';

/** A foreign key, seen from the table that it refers to. */
export interface ForeignKey {
  /** The table that has the key: its `id` in the catalog, and its name. The schema is null where the name alone finds it. */
  readonly id: string;
  readonly table: string;
  readonly schema: string | null;
  readonly ownColumns: readonly string[];
  /** The columns that it refers to. */
  readonly columns: readonly string[];
  /** Whether it is `on delete cascade`. */
  readonly cascades: boolean;
  /** The pages that the server scans for each deleted parent row. Null if the key has an index, as it always has in MySQL. */
  readonly scannedPages: number | null;
}

const POSTGRES = `
  select json_build_object('id', c.oid::text, 'table', c.relname, 'cascades', k.confdeltype = 'c',
    'schema', (select nspname from pg_namespace where oid = c.relnamespace and not pg_table_is_visible(c.oid)),
    'ownColumns', own.names, 'columns', ${columnNames('k.confrelid', 'k.confkey')},
    'scannedPages', (select sum(pg_relation_size(l.oid) / current_setting('block_size')::int) from pg_class l
      where l.oid = any (c.oid || array(select relid::oid from pg_partition_tree(c.oid))) and l.relkind = 'r' and not exists (
        select from pg_index i join pg_attribute a on a.attrelid = l.oid and a.attnum = i.indkey[0]
        where i.indrelid = l.oid and i.indisvalid and a.attname = any (own.names)
          and (i.indpred is null or pg_get_expr(i.indpred, l.oid) = format('(%I IS NOT NULL)', a.attname)))))::text as found
  from pg_constraint k join pg_class c on c.oid = k.conrelid, lateral (select ${columnNames('k.conrelid', 'k.conkey')} as names) as own
  where k.conparentid = 0 and k.confrelid in (select $1::text::oid
    union select relid::oid from pg_partition_tree($1::text::oid) union select relid::oid from pg_partition_ancestors($1::text::oid))
  order by k.oid`;

const mysqlSql = (columns: readonly string[], view: string, order: string): string =>
  `select ${columns.map((name, at) => `convert(${name} using utf8mb4) as c${at}`).join(', ')} from information_schema.${view}
   where ${view === 'key_column_usage' ? 'table' : 'constraint'}_schema = coalesce(?, database()) and referenced_table_name = ? order by ${order}`;

/** Reads the keys that refer to a table. In MySQL, those of other databases are left out. */
export async function foreignKeysTo(tx: SqlConnection, { layout, naming }: Table): Promise<ForeignKey[]> {
  if (layout.children.length === 0) return [];
  if (tx.dialect === 'postgres') {
    const { rows } = await tx.query<{ found: string }>(POSTGRES, [layout.id]);
    return rows.map(({ found }) => JSON.parse(found) as ForeignKey);
  }
  const schema = naming.schema ?? null;
  const select = async (view: string, columns: readonly string[], order: string): Promise<string[][]> => {
    const sql = mysqlSql(['table_name', 'constraint_name', ...columns], view, order);
    return (await tx.query(sql, [schema, naming.table])).rows.map((row) => Object.values(row).map(String));
  };
  const keys = await select('referential_constraints', ['delete_rule'], 'constraint_name');
  const all = await select('key_column_usage', ['column_name', 'referenced_column_name'], 'ordinal_position');
  return keys.map(([table = '', name, rule]) => {
    const pairs = all.filter((pair) => pair[0] === table && pair[1] === name);
    return {
      id: table,
      table,
      schema,
      ownColumns: pairs.map(([, , own = '']) => own),
      columns: pairs.map(([, , , referred = '']) => referred),
      cascades: rule === 'CASCADE',
      scannedPages: null,
    };
  });
}

/** Says what a key without an index costs, and gives the statement that creates one. */
export function indexAdvice(parent: Table, { table, schema, ownColumns }: ForeignKey): string {
  const path = tablePath('postgres', table, schema ?? undefined);
  const columns = ownColumns.map((name) => quoteIdentifier('postgres', name)).join(', ');
  return `each row that is deleted from ${parent.path} scans ${path}; in the copy, run \`create index on ${path} (${columns})\``;
}
