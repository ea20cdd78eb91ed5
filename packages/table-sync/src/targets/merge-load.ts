/**
 * Makes tables equal to a load that is in temporary tables. It writes only the rows that differ, and deletes only those that the
 * load lacks, so rows of other tables that refer to the copy stay. From an archive it deletes nothing.
 */
import { isUniqueViolation, type SqlConnection, type SqlTransaction } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { Column } from '../tables/columns.js';
import { uniqueConflict } from '../tables/merge-rows.js';
import { isCyclic } from './replay-log.js';
import { listOf } from '../tables/statements.js';
import type { Table } from '../tables/table.js';

/** A table of the copy, which statements call `t`, and its new rows, which they call `s`. */
export interface LoadedTable {
  readonly table: Table;
  readonly scratch: Table;
  /** The columns to write. */
  readonly columns: readonly Column[];
  /** Whether the rows that the load lacks stay. */
  readonly isArchive: boolean;
}

/** Merges tables that are ordered parents first. `all` are all tables of the copy. Resolves with those that lacked rows. */
export async function mergeLoad(
  tx: SqlTransaction,
  loaded: readonly LoadedTable[],
  all: readonly Table[],
): Promise<Table[]> {
  if (loaded.length === 0) return [];
  const merge = (on: SqlConnection): Promise<Table[]> =>
    tx.dialect === 'postgres' ? mergeInPostgres(on, loaded) : mergeInMysql(on, loaded, all);
  if (tx.dialect === 'postgres')
    await tx.query(`analyze ${loaded.map(({ scratch }) => scratch.path).join(', ')}`);
  try {
    return await tx.savepoint(merge);
  } catch (error) {
    if (!isUniqueViolation(error)) throw error;
  }
  try {
    for (const one of loaded) await freeUniqueValues(tx, one);
    return await merge(tx);
  } catch (error) {
    throw isUniqueViolation(error) ? uniqueConflict('the copy', error) : error;
  }
}

const sameKey = ({ key }: Table): string =>
  key.map(({ quoted }) => `t.${quoted} = s.${quoted}`).join(' and ');

/** Compares texts, because `=` takes `1.0` for `1.00`, and some types have none. */
function differ(columns: readonly Column[]): string {
  const one = ({ dialect, quoted, kind }: Column): string => {
    if (dialect === 'postgres')
      return `t.${quoted}::text collate "C" is distinct from s.${quoted}::text collate "C"`;
    const isText = kind === 'text' || kind === 'json';
    return isText
      ? `not cast(t.${quoted} as binary) <=> cast(s.${quoted} as binary)`
      : `not t.${quoted} <=> s.${quoted}`;
  };
  return `(${columns.map(one).join(' or ')})`;
}

/** One statement for all tables: foreign keys are checked and followed at its end, so no order of rows or tables is wrong. */
async function mergeInPostgres(tx: SqlConnection, loaded: readonly LoadedTable[]): Promise<Table[]> {
  const steps: { readonly sql: string; readonly insertsInto?: Table; readonly unkeyed?: Table }[] = [];
  for (const { table, scratch, columns, isArchive } of loaded) {
    const { scope, path } = table;
    const insert = `insert into ${path} (${listOf(columns)}) overriding system value select ${listOf(columns)}`;
    if (table.key.length === 0) {
      // Equal rows are told apart by a number.
      const text = `row(${listOf(columns)})::text collate "C"`;
      const numbered = (from: string, more: string): string =>
        `(select ${text} as sync_text, row_number() over (partition by ${text}) as sync_number${more} from ${from})`;
      const same = 't.sync_text = s.sync_text and t.sync_number = s.sync_number';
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
    if (!isArchive)
      steps.push({
        sql: `delete from ${scope} as t where not exists (select from ${scratch.path} as s where ${same})`,
      });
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
    if (columns.length > 0)
      steps.push({
        sql: `${insert} from ${scratch.path} as s where not exists (select from ${scope} as t where ${same})`,
        insertsInto: table,
      });
  }
  if (steps.length === 0) return [];
  // Reading the steps runs them in this order, so a deleted row has freed its unique values for the others.
  const { rows } = await tx.query<{ step: unknown }>(
    `with ${steps.map(({ sql }, index) => `sync_step${index} as (${sql} returning 1)`).join(', ')}
     ${steps.map((_, index) => `select ${index} as step from sync_step${index} having count(*) > 0`).join(' union all ')}`,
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
): Promise<Table[]> {
  const isInner = ({ layout }: Table): boolean =>
    layout.children.every((id) => all.some((other) => other.layout.id === id));
  const remove = (table: Table, scratch: Table): Promise<unknown> =>
    tx.query(
      table.key.length === 0
        ? `${table.verb('delete')} from ${table.path}`
        : `${table.verb('delete')} t from ${table.path} as t left join ${scratch.path} as s on ${sameKey(table)} where s.${table.key[0]?.quoted ?? ''} is null`,
    );
  const isEarly = ({ table }: LoadedTable): boolean => table.key.length === 0 || isInner(table);
  const mirrors = loaded.filter(({ isArchive }) => !isArchive);
  for (const { table, scratch } of mirrors.filter(isEarly)) await remove(table.unchecked(), scratch);

  const grown: Table[] = [];
  const hasCycle = isCyclic(all);
  for (const one of loaded) {
    const { table, scratch, columns } = one;
    if (columns.length === 0) continue;
    const target = hasCycle ? table.unchecked() : table;
    const insert = (): Promise<{ rowCount: number }> =>
      tx.query(
        `${target.verb('insert')} into ${table.path} (${listOf(columns)}) select ${columns.map(({ quoted }) => `s.${quoted}`).join(', ')}
         from ${missingInMysql(one)}`,
      );
    if (table.key.length > 0)
      await tx.query(
        `${target.verb('update')} ${table.path} as t join ${scratch.path} as s on ${sameKey(table)}
         set ${columns.map(({ quoted }) => `t.${quoted} = s.${quoted}`).join(', ')} where ${differ(columns)}`,
      );
    if ((await insert()).rowCount > 0) grown.push(table);
  }
  // These deletions follow the foreign keys of tables that only the copy has.
  for (const { table, scratch } of mirrors.filter((one) => !isEarly(one)).toReversed())
    await remove(table, scratch);
  return grown;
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
    `(select ${hash} as sync_hash, row_number() over (partition by ${hash}) as sync_number${more} from ${from})`;
  return `${numbered(scratch.path, `, ${listOf(columns)}`)} as s left join ${numbered(table.path, '')} as t
    on t.sync_hash = s.sync_hash and t.sync_number = s.sync_number where t.sync_number is null`;
}

/**
 * Takes unique values from the rows that will lose them, so that two rows can swap theirs: by setting them to null, or by deleting
 * the rows where that loses nothing.
 */
async function freeUniqueValues(
  tx: SqlConnection,
  { table, scratch, columns, isArchive }: LoadedTable,
): Promise<void> {
  const { layout, scope, key } = table;
  if (key.length === 0) return;
  const isKey = (column: Column): boolean => key.some(({ name }) => name === column.name);
  const unique = columns.filter((column) => !isKey(column) && layout.uniqueKeys.flat().includes(column.name));
  if (unique.length === 0) return;
  const loadedRow = `select 1 from ${scratch.path} as s where ${sameKey(table)}`;
  const changing = isArchive
    ? `exists (${loadedRow} and ${differ(unique)})`
    : `not exists (${loadedRow} and not ${differ(unique)})`;
  const isWhole = layout.columns.every(
    ({ name, generated }) => generated || columns.some((column) => column.name === name),
  );
  const free = unique.filter(
    ({ name }) =>
      layout.nullable.includes(name) &&
      !layout.referrers.some((referrer) => referrer.columns?.includes(name) === true),
  );
  if (isWhole && layout.children.length === 0)
    await tx.query(
      `${table.verb('delete')} ${tx.dialect === 'mysql' ? 't' : ''} from ${scope} as t where ${changing}`,
    );
  else if (free.length > 0)
    await tx.query(
      `${table.unchecked().verb('update')} ${scope} as t set ${free.map(({ quoted }) => `${quoted} = null`).join(', ')} where ${changing}`,
    );
}
