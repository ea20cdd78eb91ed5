/** The foreign keys to and from a table, with their columns and indexes. */
import { quoteIdentifier, type SqlConnection } from '@quorate/sql';
import { readMysqlForeignKeys } from './mysql-foreign-keys.js';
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

/** The planner expects ten elements of an array. For a join it expects hundreds of keys, and then compiles the statement for half a second. */
const POSTGRES = `
  select (select json_build_object('id', c.oid::text, 'table', c.relname, 'cascades', k.confdeltype = 'c',
    'schema', (select nspname from pg_namespace where oid = c.relnamespace and not pg_table_is_visible(c.oid)),
    'ownColumns', own.names, 'columns', ${columnNames('k.confrelid', 'k.confkey')},
    'scannedPages', (select sum(pg_relation_size(l.oid) / current_setting('block_size')::int) from pg_class l
      where l.oid = any (c.oid || array(select relid::oid from pg_partition_tree(c.oid))) and l.relkind = 'r' and not exists (
        select from pg_index i join pg_attribute a on a.attrelid = l.oid and a.attnum = i.indkey[0]
        where i.indrelid = l.oid and i.indisvalid and a.attname = any (own.names)
          and (i.indpred is null or pg_get_expr(i.indpred, l.oid) = format('(%I IS NOT NULL)', a.attname)))))::text
    from pg_constraint k join pg_class c on c.oid = k.conrelid, lateral (select ${columnNames('k.conrelid', 'k.conkey')} as names) as own
    where k.oid = wanted.id) as found
  from unnest(array(select oid from pg_constraint where conparentid = 0 and confrelid in (select $1::text::oid
    union select relid::oid from pg_partition_tree($1::text::oid) union select relid::oid from pg_partition_ancestors($1::text::oid)))) as wanted (id)
  order by wanted.id`;

/** A foreign key of a table, with the writes to its parent that change the table's rows. */
export interface ChangingKey extends Pick<ForeignKey, 'ownColumns' | 'columns'> {
  /** The `id` of the table that it refers to. */
  readonly parent: string;
  readonly onDelete: boolean;
  readonly onUpdate: boolean;
}

const POSTGRES_CHANGING = `
  select json_build_object('parent', k.confrelid::text, 'onDelete', k.confdeltype in ('n', 'd'), 'onUpdate', k.confupdtype in ('c', 'n', 'd'),
    'ownColumns', ${columnNames('k.conrelid', 'k.conkey')}, 'columns', ${columnNames('k.confrelid', 'k.confkey')})::text as found
  from pg_constraint k where k.conrelid = $1::text::oid and k.contype = 'f'`;

/** Reads the keys that refer to a table. In MySQL, those of other databases are left out. */
export async function foreignKeysTo(tx: SqlConnection, parent: Table): Promise<ForeignKey[]> {
  const { layout, naming } = parent;
  if (layout.children.length === 0) return [];
  if (tx.dialect === 'postgres') {
    const { rows } = await tx.query<{ found: string }>(POSTGRES, [layout.id]);
    return rows.map(({ found }) => JSON.parse(found) as ForeignKey);
  }
  const schema = naming.schema ?? null;
  const { keys } = await readMysqlForeignKeys(tx, schema, {
    side: 'referenced_table_name',
    table: naming.table,
  });
  return keys.map(({ table, ownColumns, columns, deleteRule }) => ({
    id: table,
    table,
    schema,
    ownColumns,
    columns,
    cascades: deleteRule === 'CASCADE',
    scannedPages: null,
  }));
}

/** Reads the keys that a table has. */
export async function changingKeysOf(tx: SqlConnection, { layout, naming }: Table): Promise<ChangingKey[]> {
  if (tx.dialect === 'postgres') {
    const { rows } = await tx.query<{ found: string }>(POSTGRES_CHANGING, [layout.id]);
    return rows.map(({ found }) => JSON.parse(found) as ChangingKey);
  }
  const { keys } = await readMysqlForeignKeys(tx, naming.schema ?? null, {
    side: 'table_name',
    table: naming.table,
  });
  return keys.map(({ parent, ownColumns, columns, deleteRule, updateRule }) => ({
    parent,
    ownColumns,
    columns,
    onDelete: deleteRule.startsWith('SET'),
    onUpdate: updateRule.startsWith('SET') || updateRule === 'CASCADE',
  }));
}

/** Says what a key without an index costs, and gives the statement that creates one. */
export function indexAdvice(parent: Table, { table, schema, ownColumns }: ForeignKey): string {
  const path = tablePath('postgres', table, schema ?? undefined);
  const columns = ownColumns.map((name) => quoteIdentifier('postgres', name)).join(', ');
  return `each row that is deleted from ${parent.path} scans ${path}; in the copy, run \`create index on ${path} (${columns})\``;
}
