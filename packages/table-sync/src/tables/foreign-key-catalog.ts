/** All foreign keys around some tables, read with a few statements however many tables there are. */
import { quoteIdentifier, type SqlConnection } from '@quorate/sql';
import { readMysqlForeignKeys } from './mysql-foreign-keys.js';
import { columnNames, tablePath } from './table-layout.js';
import type { Table } from './table.js';

/** The effect of a foreign key on the rows that refer to a deleted or changed row. `set` is `set null` or `set default`. */
export type Action = 'refuse' | 'cascade' | 'set';

/** One end of a foreign key. */
export interface KeyEnd {
  /** The table in a statement. */
  readonly path: string;
  /** Missing unless it is one of the tables that were asked for. */
  readonly table?: Table | undefined;
  /** Quoted. */
  readonly columns: readonly string[];
}

/** A foreign key, by which `child` refers to `parent`. */
export interface CatalogKey {
  readonly name: string;
  readonly child: KeyEnd;
  readonly parent: KeyEnd;
  readonly onDelete: Action;
  readonly onUpdate: Action;
}

interface PostgresEnd {
  readonly path: string;
  /** The table, its partitions, and the tables of which it is one. */
  readonly ids: readonly string[];
  readonly columns: readonly string[];
}

const postgresEnd = (table: string, numbers: string): string => `json_build_object(
  'path', ${table}::regclass::text, 'columns', ${columnNames(table, numbers)}, 'ids', array(select ${table}::text
    union select relid::oid::text from pg_partition_tree(${table}) union select relid::oid::text from pg_partition_ancestors(${table})))`;

const POSTGRES = `
  select json_build_object('name', k.conname, 'onDelete', k.confdeltype, 'onUpdate', k.confupdtype,
    'child', ${postgresEnd('k.conrelid', 'k.conkey')}, 'parent', ${postgresEnd('k.confrelid', 'k.confkey')})::text as found
  from pg_constraint k where k.contype = 'f' and k.conparentid = 0 order by k.oid`;

const actionOf = (rule: string): Action => {
  if (rule === 'c' || rule === 'CASCADE') return 'cascade';
  return /^(?:n$|d$|SET)/.test(rule) ? 'set' : 'refuse';
};

/** Reads the keys of PostgreSQL's database, or of the databases of MySQL that have one of `tables`. */
export function readForeignKeys(tx: SqlConnection, tables: readonly Table[]): Promise<CatalogKey[]> {
  return tx.dialect === 'postgres' ? postgresKeys(tx, tables) : mysqlKeys(tx, tables);
}

/** A text that changes with the keys that {@link readForeignKeys} finds in MySQL, and is cheaper. Empty for PostgreSQL. */
export async function readForeignKeyStamp(tx: SqlConnection, tables: readonly Table[]): Promise<string> {
  let stamp = '';
  for (const schema of tx.dialect === 'mysql' ? schemasOf(tables) : []) {
    const parts = ['table_name', 'constraint_name', 'referenced_table_name', 'delete_rule', 'update_rule'];
    const { rows } = await tx.query(
      `select concat(count(*), ' ', coalesce(sum(crc32(concat_ws(' ', ${parts.map((part) => `hex(${part})`).join(', ')}))), 0)) as stamp
       from information_schema.referential_constraints where constraint_schema = coalesce(?, database())`,
      [schema],
    );
    stamp += `${String(rows[0]?.['stamp'])},`;
  }
  return stamp;
}

const schemasOf = (tables: readonly Table[]): Set<string | null> =>
  new Set(tables.map(({ naming }) => naming.schema ?? null));

async function postgresKeys(tx: SqlConnection, tables: readonly Table[]): Promise<CatalogKey[]> {
  const byId = new Map(tables.map((table) => [table.layout.id, table]));
  const endsOf = ({ path, ids, columns: names }: PostgresEnd): KeyEnd[] => {
    const columns = names.map((name) => quoteIdentifier('postgres', name));
    const known = ids.flatMap((id) => byId.get(id) ?? []);
    return known.length === 0
      ? [{ path, columns }]
      : known.map((table) => ({ path: table.path, table, columns }));
  };
  return (await tx.query<{ found: string }>(POSTGRES)).rows.flatMap(({ found }) => {
    const key = JSON.parse(found) as Record<'name' | 'onDelete' | 'onUpdate', string> &
      Record<'child' | 'parent', PostgresEnd>;
    const rest = { name: key.name, onDelete: actionOf(key.onDelete), onUpdate: actionOf(key.onUpdate) };
    return endsOf(key.child).flatMap((child) =>
      endsOf(key.parent).map((parent) => ({ ...rest, child, parent })),
    );
  });
}

async function mysqlKeys(tx: SqlConnection, tables: readonly Table[]): Promise<CatalogKey[]> {
  const all: CatalogKey[] = [];
  for (const schema of schemasOf(tables)) {
    const { keys, currentSchema, ignoresCase } = await readMysqlForeignKeys(tx, schema);
    const idOf = (...names: string[]): string =>
      JSON.stringify(ignoresCase ? names.map((name) => name.toLowerCase()) : names);
    const byId = new Map(
      tables.map((one) => [idOf(one.naming.schema ?? currentSchema, one.naming.table), one]),
    );
    const endOf = (database: string, name: string, names: readonly string[]): KeyEnd => {
      const table = byId.get(idOf(database, name));
      const columns = names.map(
        (column) =>
          table?.layout.columns.find((own) => own.name.toLowerCase() === column.toLowerCase())?.quoted ??
          quoteIdentifier('mysql', column),
      );
      return { path: table?.path ?? tablePath('mysql', name, database), table, columns };
    };
    for (const key of keys.filter(({ columns }) => columns.length > 0))
      all.push({
        name: key.name,
        child: endOf(key.schema, key.table, key.ownColumns),
        parent: endOf(key.parentSchema, key.parent, key.columns),
        onDelete: actionOf(key.deleteRule),
        onUpdate: actionOf(key.updateRule),
      });
  }
  return all;
}
