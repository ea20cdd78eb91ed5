/**
 * Makes tables equal to a load that is in temporary tables. It writes only the rows that differ, and deletes only those that the
 * load lacks, so rows of other tables that refer to the copy stay. From an archive it deletes nothing.
 */
import { isForeignKeyViolation, type SqlConnection, type SqlTransaction } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import { isCyclic } from './replay-log.js';
import type { Column } from '../tables/columns.js';
import { listOf } from '../tables/statements.js';
import type { Table } from '../tables/table.js';
import { type CopyForeignKeys, staysInKey } from './copy-foreign-keys.js';
import { differ, isDeleted, type LoadedTable, sameKey } from './loaded-table.js';
import { makeRoom } from './make-room.js';
import { blaming, isRefusal } from './refusals.js';

/**
 * Merges tables that are ordered parents first. `all` are all tables of the copy. Resolves with those that lacked rows. A round of
 * states passes the `keys`; in MySQL it checks those of the followed tables itself.
 */
export async function mergeLoad(
  tx: SqlTransaction,
  loaded: readonly LoadedTable[],
  all: readonly Table[],
  keys?: CopyForeignKeys,
): Promise<Table[]> {
  if (loaded.length === 0) return [];
  const merge = (on: SqlConnection, tables = loaded): Promise<Table[]> =>
    tx.dialect === 'postgres'
      ? mergeInPostgres(on, tables, keys !== undefined)
      : mergeInMysql(on, tables, all, keys);
  const checked = keys && (tx.dialect === 'postgres' ? [] : all.map(({ layout }) => layout.id));
  const mergeWithRoom = async (on: SqlTransaction, tables = loaded): Promise<Table[]> => {
    const prepared = await makeRoom(on, tables, checked);
    const grown = await merge(on, prepared);
    for (const { lifted } of prepared)
      if (lifted !== undefined)
        await on.query(`drop ${tx.dialect === 'mysql' ? 'temporary ' : ''}table ${lifted.path}`);
    return grown;
  };
  if (tx.dialect === 'postgres' && keys === undefined)
    await tx.query(`analyze ${loaded.map(({ scratch }) => scratch.path).join(', ')}`);
  try {
    return await tx.savepoint(merge);
  } catch (error) {
    if (!isRefusal(error)) throw error;
  }
  try {
    return await tx.savepoint(mergeWithRoom);
  } catch (error) {
    if (!isRefusal(error) || isForeignKeyViolation(error) || loaded.length === 1) throw error;
    // Many errors name no table. The transaction is lost anyway, so each table is tried alone to find the culprit.
    for (const one of loaded)
      await blaming(
        one.table,
        tx.savepoint((inner) => mergeWithRoom(inner, [one])),
      ).catch((own: unknown) => {
        if (!isForeignKeyViolation(own)) throw own;
      });
    throw error;
  }
}

/** The part of a statement after `insert` that puts lifted rows back: with their new values, and their own columns as they were. */
function putBack(
  { table, scratch, columns }: LoadedTable,
  { path, own }: Required<LoadedTable>['lifted'],
): string {
  const values = [...columns.map(({ quoted }) => `s.${quoted}`), ...own.map(({ quoted }) => `l.${quoted}`)];
  return `into ${table.path} (${listOf([...columns, ...own])}) ${table.dialect === 'postgres' ? 'overriding system value' : ''}
    select ${values.join(', ')} from ${scratch.path} as s join ${path} as l on ${sameKey(table, 'l')}`;
}

/** One statement for all tables: foreign keys are checked and followed at its end, so no order of rows or tables is wrong. */
async function mergeInPostgres(
  tx: SqlConnection,
  loaded: readonly LoadedTable[],
  isRound: boolean,
): Promise<Table[]> {
  const steps: { readonly sql: string; readonly insertsInto?: Table; readonly unkeyed?: Table }[] = [];
  for (const one of loaded) {
    const { table, scratch, columns, isArchive, lifted } = one;
    const { scope, path } = table;
    const insert = `insert into ${path} (${listOf(columns)}) overriding system value select ${listOf(columns)}`;
    if (table.key.length === 0) {
      // Equal rows are told apart by a number.
      const text = `row(${listOf(columns)})::text collate "C"`;
      const numbered = (from: string, more: string): string =>
        `(select ${text} as "(text)", row_number() over (partition by ${text}) as "(number)"${more} from ${from})`;
      const same = 't."(text)" = s."(text)" and t."(number)" = s."(number)"';
      if (!isArchive)
        steps.push({
          sql: `delete from ${scope} where (tableoid, ctid) in (select sync_table, sync_row
          from ${numbered(scope, ', tableoid as sync_table, ctid as sync_row')} as t
          where not exists (select from ${numbered(scratch.path, '')} as s where ${same}))`,
          unkeyed: table,
        });
      if (columns.length > 0)
        steps.push({
          sql: `${insert} from ${numbered(scratch.path, `, ${listOf(columns)}`)} as s
            where not exists (select from ${numbered(scope, '')} as t where ${same})`,
          insertsInto: table,
        });
      continue;
    }
    const same = sameKey(table);
    if (!isArchive) steps.push({ sql: `delete from ${scope} as t where ${isDeleted(one)}` });
    // The server refuses to set an identity, even to the value that it has.
    const identities = columns.filter(({ isIdentity }) => isIdentity);
    const setsIdentity =
      identities.length > 0 &&
      (
        await tx.query(
          `select 1 from ${scope} as t, ${scratch.path} as s where ${same} and ${differ(identities)} limit 1`,
        )
      ).rowCount > 0;
    const set = columns.filter(({ isIdentity }) => setsIdentity || !isIdentity);
    if (set.length > 0)
      steps.push({
        sql: `update ${scope} as t set ${set.map(({ quoted }) => `${quoted} = s.${quoted}`).join(', ')}
          from ${scratch.path} as s where ${same} and ${differ(set)}`,
      });
    if (lifted !== undefined) steps.push({ sql: `insert ${putBack(one, lifted)}` });
    // Sorting finds all new rows before the first is inserted. A table that was empty would be scanned for each, while it grows.
    const isNew = [scope, ...(lifted ? [lifted.path] : [])].map(
      (from) => `not exists (select from ${from} as t where ${same})`,
    );
    if (columns.length > 0)
      steps.push({
        sql: `${insert} from ${scratch.path} as s where ${isNew.join(' and ')} ${isRound ? 'order by s.ctid' : ''}`,
        insertsInto: table,
      });
  }
  if (steps.length === 0) return [];
  // Reading the steps runs them in this order, so a deleted row has freed its unique values for the others.
  // Their names are in parentheses, because each would hide a table of the same name.
  const { rows } = await tx.query<{ step: unknown }>(
    `with ${steps.map(({ sql }, index) => `"(step ${index})" as (${sql} returning 1)`).join(', ')}
     ${steps.map((_, index) => `select ${index} as step from "(step ${index})" having count(*) > 0`).join(' union all ')}`,
  );
  // Without a key a changed row is deleted and inserted again, and the deletion would reach the rows that refer to it.
  for (const { step } of rows) {
    const table = steps[Number(step)]?.unkeyed;
    if (table !== undefined && table.layout.referrers.length > 0)
      throw new OutboxError(
        'TABLE_REFERENCED',
        `a new load has to replace rows of ${table.path}, which has no primary key, and other tables refer to it. ` +
          'Give it a primary key in the source and in the copy, or drop the foreign keys until the load is done',
      );
  }
  return rows.flatMap(({ step }) => steps[Number(step)]?.insertsInto ?? []);
}

/** MySQL checks foreign keys row by row. Those among the copy's tables are not checked: the source has done that. */
async function mergeInMysql(
  tx: SqlConnection,
  loaded: readonly LoadedTable[],
  all: readonly Table[],
  keys: CopyForeignKeys | undefined,
): Promise<Table[]> {
  const isInner = (table: Table): boolean =>
    keys === undefined
      ? table.layout.children.every((id) => all.some((other) => other.layout.id === id))
      : keys.outerTo(table).length === 0;
  const remove = (table: Table, { scratch, deletions }: LoadedTable): Promise<unknown> => {
    if (deletions !== undefined)
      return tx.query(
        `${table.verb('delete')} t from ${deletions.path} as s straight_join ${table.path} as t on ${sameKey(table)}`,
      );
    return tx.query(
      table.key.length === 0
        ? `${table.verb('delete')} from ${table.path}`
        : `${table.verb('delete')} t from ${table.path} as t left join ${scratch.path} as s on ${sameKey(table)} where s.${table.key[0]?.quoted ?? ''} is null`,
    );
  };
  const isEarly = ({ table }: LoadedTable): boolean => table.key.length === 0 || isInner(table);
  const mirrors = loaded.filter(({ isArchive }) => !isArchive);
  for (const one of mirrors.filter(isEarly)) await remove(one.table.unchecked(), one);
  const late = mirrors.filter((one) => !isEarly(one));
  if (keys !== undefined) await detachDeleted(tx, late, keys);
  // These deletions follow the foreign keys of tables that only the copy has.
  const removeLate = async (): Promise<void> => {
    for (const one of late.toReversed()) {
      if (one.table.isTree) await removeLeaves(tx, one);
      await remove(one.table, one);
    }
  };
  // They free unique values. Once all changed rows are lifted, they cannot cascade to a row that gets another parent.
  const isOutOfReach = ({ table, columns }: LoadedTable): boolean =>
    keys !== undefined &&
    (columns.length === 0 ||
      !keys.of(table).some(({ parent }) => late.some((one) => one.table === parent.table)));
  if (loaded.every((one) => one.table.key.length === 0 || one.lifted?.isAll === true || isOutOfReach(one)))
    await removeLate();

  const grown: Table[] = [];
  const isUnchecked = keys !== undefined || isCyclic(all);
  for (const one of loaded) {
    const { table, scratch, columns } = one;
    if (columns.length === 0) continue;
    const target = isUnchecked ? table.unchecked() : table;
    const insert = (): Promise<{ rowCount: number }> =>
      tx.query(
        `${target.verb('insert')} into ${table.path} (${listOf(columns)}) select ${columns.map(({ quoted }) => `s.${quoted}`).join(', ')}
         from ${missingInMysql(one)}`,
      );
    const update = (how: Table, set: readonly Column[]): Promise<unknown> =>
      tx.query(
        `${how.verb('update')} ${table.path} as t join ${scratch.path} as s on ${sameKey(table)}
         set ${set.map(({ quoted }) => `t.${quoted} = s.${quoted}`).join(', ')} where ${differ(set)}`,
      );
    // The keys of the copy's own tables follow a new value, or refuse it.
    const outer = keys?.outerTo(table).filter((key) => !staysInKey(key)) ?? [];
    const referred = columns.filter(({ quoted }) =>
      outer.some(({ parent }) => parent.columns.includes(quoted)),
    );
    if (referred.length > 0) await update(table, referred);
    if (table.key.length > 0) await update(target, columns);
    if (one.lifted !== undefined) await tx.query(`${target.verb('insert')} ${putBack(one, one.lifted)}`);
    if ((await insert()).rowCount > 0) grown.push(table);
  }
  await removeLate();
  return grown;
}

/** Clears the references among rows that are about to be deleted with checks, where no order of tables would get past them. */
async function detachDeleted(
  tx: SqlConnection,
  loaded: readonly LoadedTable[],
  keys: CopyForeignKeys,
): Promise<void> {
  for (const [index, { table, deletions }] of loaded.entries()) {
    const backwards = keys
      .of(table)
      .filter(({ parent }) => loaded.slice(index).some((one) => one.table === parent.table));
    const cleared = table.writable.filter(
      (column) =>
        table.isNullable(column) && backwards.some(({ child }) => child.columns.includes(column.quoted)),
    );
    if (deletions !== undefined && cleared.length > 0)
      await tx.query(
        `${table.unchecked().verb('update')} ${deletions.path} as s straight_join ${table.path} as t on ${sameKey(table)}
         set ${cleared.map(({ quoted }) => `t.${quoted} = null`).join(', ')}`,
      );
  }
}

/** Deletes a round's rows from a tree whose references cannot be cleared. Each pass skips the rows that still have children. */
async function removeLeaves(tx: SqlConnection, { table, deletions }: LoadedTable): Promise<void> {
  if (deletions === undefined) return;
  const statement = `${table.verb('delete')} ignore t from ${deletions.path} as s straight_join ${table.path} as t on ${sameKey(table)}`;
  while ((await tx.query(statement)).rowCount > 0);
}

/** The rows of a load that its table lacks, as `s`. A table without a key was emptied, unless it is an archive. */
function missingInMysql({ table, scratch, columns, isArchive }: LoadedTable): string {
  if (table.key.length > 0)
    return `${scratch.path} as s where not exists (select 1 from ${table.path} as t where ${sameKey(table)})`;
  if (!isArchive) return `${scratch.path} as s`;
  // Equal rows are told apart by a number.
  const values = columns.map(({ quoted }) => `coalesce(sha2(cast(${quoted} as binary), 256), '')`);
  const hash = `sha2(concat_ws(',', ${values.join(', ')}), 256)`;
  const numbered = (from: string, more: string): string =>
    `(select ${hash} as \`(hash)\`, row_number() over (partition by ${hash}) as \`(number)\`${more} from ${from})`;
  return `${numbered(scratch.path, `, ${listOf(columns)}`)} as s left join ${numbered(table.path, '')} as t
    on t.\`(hash)\` = s.\`(hash)\` and t.\`(number)\` = s.\`(number)\` where t.\`(number)\` is null`;
}
