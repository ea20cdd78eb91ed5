/**
 * The fallback for a merge that the copy refuses. It does not ask which constraint objects.
 *
 * Unique indexes and exclusion constraints are checked row by row, so a new value can collide with an old one that is about to go.
 * Therefore the rows that change are lifted out of their table, and the merge inserts them again. The table then only ever holds
 * rows of its final state. Lifting must not disturb the rows that refer to a row; where it would, the row is changed in place.
 */
import type { SqlTransaction } from '@quorate/sql';
import { listOf } from '../tables/statements.js';
import { tablePath } from '../tables/table-layout.js';
import type { Table } from '../tables/table.js';
import { createInMysql } from '../tables/temporary-tables.js';
import { differ, isDeleted, type LoadedTable, sameKey } from './loaded-table.js';
import { isRefusal } from './refusals.js';

/** A foreign key that refers to a table. */
interface Reference {
  /** The `id` in the catalog of the table that has the key. */
  readonly id: string;
  /** The columns that it refers to. */
  readonly columns: readonly string[];
  /** SQL that is true if row `t` may be referred to. */
  readonly refers: string;
}

/** Includes the keys that refer to one of the table's partitions, or to the table of which it is one. */
const POSTGRES_REFERENCES = `
  select json_build_object('id', coalesce(pg_partition_root(k.conrelid)::oid, k.conrelid)::text, 'columns', json_agg(p.attname),
    'refers', case when row_security_active(k.conrelid) or not has_table_privilege(k.conrelid, 'select') then 'true'
      else format('exists (select from %s as r where %s)', k.conrelid::regclass, string_agg(format('r.%I = t.%I', c.attname, p.attname), ' and ')) end)::text as found
  from pg_constraint k, unnest(k.conkey, k.confkey) as u (own, other), pg_attribute c, pg_attribute p
  where (k.confrelid = $1::text::oid or k.confrelid in (select relid from pg_partition_tree($1::text::oid)))
    and (c.attrelid, c.attnum, p.attrelid, p.attnum) = (k.conrelid, u.own, k.confrelid, u.other)
  group by k.oid, k.conrelid`;

const MYSQL_REFERENCES = `
  select convert(if(table_schema = referenced_table_schema, table_name, '') using utf8mb4) as id, convert(referenced_column_name using utf8mb4) as name
  from information_schema.key_column_usage where referenced_table_schema = coalesce(?, database()) and referenced_table_name = ?`;

/**
 * Prepares tables, which are ordered parents first, for their merge. Returns them with their `lifted` rows. The foreign keys of the
 * tables with the `ids` need no care.
 */
export async function makeRoom(
  tx: SqlTransaction,
  loaded: readonly LoadedTable[],
  ids: readonly string[] = loaded.flatMap(({ table, isArchive }) => (isArchive ? [] : [table.layout.id])),
): Promise<LoadedTable[]> {
  const prepared: LoadedTable[] = [];
  for (const one of loaded.toReversed()) {
    if (one.table.key.length === 0 || one.columns.length === 0) {
      prepared.unshift(one);
      continue;
    }
    const references = await referencesTo(tx, one.table);
    const lifted = await lift(tx, one, references, ids, `lifted rows ${prepared.length}`);
    if (!lifted.isAll) await changeInPlace(tx, one, references);
    prepared.unshift({ ...one, lifted });
  }
  return prepared;
}

async function referencesTo(tx: SqlTransaction, { layout, naming }: Table): Promise<Reference[]> {
  if (tx.dialect === 'postgres') {
    const { rows } = await tx.query<{ found: string }>(POSTGRES_REFERENCES, [layout.id]);
    return rows.map(({ found }) => JSON.parse(found) as Reference);
  }
  const { rows } = await tx.query(MYSQL_REFERENCES, [naming.schema ?? null, naming.table]);
  return rows.map(({ id, name }) => ({ id: String(id), columns: [String(name)], refers: 'true' }));
}

/** Resolves with whether the server accepted a statement. */
async function attempt(tx: SqlTransaction, statement: string): Promise<boolean> {
  try {
    await tx.savepoint((inner) => inner.query(statement));
    return true;
  } catch (error) {
    if (isRefusal(error)) return false;
    throw error;
  }
}

/** Takes out the changed rows that can be put back unnoticed. `loadedIds` are the tables that the merge makes right anyway. */
async function lift(
  tx: SqlTransaction,
  { table, scratch, columns }: LoadedTable,
  references: readonly Reference[],
  loadedIds: readonly string[],
  name: string,
): Promise<Required<LoadedTable>['lifted']> {
  const { dialect, scope, key, layout } = table;
  const isPostgres = dialect === 'postgres';
  const path = tablePath(dialect, name, isPostgres ? 'pg_temp' : undefined);
  const own = layout.columns.filter(
    (column) => !column.generated && !columns.some(({ quoted }) => quoted === column.quoted),
  );
  const changed = `from ${scope} as t join ${scratch.path} as s on ${sameKey(table)} where ${differ(columns)}`;
  // From here on nobody can begin to refer to these rows, or write their own columns.
  await tx.query(`select count(*) from (select 1 ${changed} for update) as locked`);

  const role = isPostgres
    ? (await tx.query<{ role: string }>(`select current_setting('session_replication_role') as role`)).rows[0]
        ?.role
    : undefined;
  const isSilent =
    !isPostgres ||
    (references.length > 0 && (await attempt(tx, 'set local session_replication_role = replica')));
  const harms = references.map((reference) => {
    if (!isSilent) return reference.refers;
    if (loadedIds.includes(reference.id)) return 'false';
    // A new value of a column that is referred to must come as an update, which the foreign key follows or refuses.
    const referred = scratch.columns.filter((column) => reference.columns.includes(column.name));
    return referred.length < reference.columns.length
      ? reference.refers
      : `(${differ(referred)} and ${reference.refers})`;
  });
  const select = `${[...key, ...own].map(({ quoted }) => `t.${quoted}`).join(', ')}
     ${changed} ${harms.map((harm) => `and not ${harm}`).join(' ')}`;
  if (isPostgres) {
    await tx.query(`create temporary table ${path} as select ${select}`);
    await tx.query(`analyze ${path}`);
  } else await createInMysql(tx, path, select);
  await tx.query(
    isPostgres
      ? `delete from ${scope} as t using ${path} as s where ${sameKey(table)}`
      : `${table.unchecked().verb('delete')} t from ${scope} as t join ${path} as s on ${sameKey(table)}`,
  );
  if (isSilent && isPostgres)
    await tx.query(`select set_config('session_replication_role', $1, true)`, [role]);
  return { path, own, isAll: (await tx.query(`select 1 ${changed} limit 1`)).rowCount === 0 };
}

/** Frees the old values of rows that have to stay: by setting them to null, and by writing each row as soon as the copy accepts it. */
async function changeInPlace(
  tx: SqlTransaction,
  loaded: LoadedTable,
  references: readonly Reference[],
): Promise<void> {
  const { table, scratch, columns, isArchive } = loaded;
  const { scope, key, layout, dialect } = table;
  const loadedRow = `select 1 from ${scratch.path} as s where ${sameKey(table)}`;
  for (const column of columns) {
    if (!layout.nullable.includes(column.name) || references.some((one) => one.columns.includes(column.name)))
      continue;
    // MariaDB would scan the table for a subquery.
    await attempt(
      tx,
      dialect === 'postgres'
        ? `update ${scope} as t set ${column.quoted} = null where exists (${loadedRow} and ${differ([column])})`
        : `${table.verb('update')} ${scope} as t join ${scratch.path} as s on ${sameKey(table)} set t.${column.quoted} = null where ${differ([column])}`,
    );
  }
  const set = columns.filter(({ isIdentity }) => !isIdentity);
  if (dialect !== 'postgres' || set.length === 0) return;
  if (!isArchive)
    await attempt(
      tx,
      `delete from ${scope} as t where ${isDeleted(loaded)} ${references.map(({ refers }) => `and not ${refers}`).join(' ')}`,
    );
  // Each pass runs against the last one, so values that have shifted along the key take two passes.
  const passes = `#variable_conflict use_variable
    declare sync_row record; sync_pass int := 0; sync_moved boolean := true; begin
    while sync_moved loop
      sync_moved := false; sync_pass := sync_pass + 1;
      for sync_row in select s.* from ${scope} as t join ${scratch.path} as s on ${sameKey(table)} where ${differ(set)}
        order by row_number() over (order by ${key.map(({ quoted }) => `s.${quoted}`).join(', ')}) * (sync_pass % 2 * 2 - 1)
      loop begin
        update ${scope} as t set (${listOf(set)}) = row(${set.map(({ quoted }) => `s.${quoted}`).join(', ')}) from ${scratch.path} as s
          where ${sameKey(table)} and ${sameKey(table, 'sync_row')} returning sync_moved or not ${differ(set)} into sync_moved;
      exception when integrity_constraint_violation then end; end loop;
    end loop; end`;
  await tx.query(`do E'${passes.replace(/['\\]/g, '$&$&')}'`);
}
