/**
 * Writes one batch of states straight into the copy, with one or two statements for each table that it changes.
 *
 * It covers what most rounds are, and gives up at anything else: a constraint that objects to its order, a key that changes its
 * spelling, or a deletion that a foreign key would carry to a followed row. The transaction then ends, and the batch is staged.
 */
import type { SqlConnection, SqlRow } from '@quorate/sql';
import type { Change } from '../contract.js';
import type { Column } from '../tables/columns.js';
import { listOf, overRows, verb } from '../tables/statements.js';
import {
  deleteRows,
  groupsOf,
  insertRows,
  keyOf,
  keySql,
  overKeys,
  overwriteRows,
} from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';
import { type CopyForeignKeys, type InnerKey, refers } from './copy-foreign-keys.js';
import { spelledColumns } from './key-spelling.js';
import { differ, sameKey } from './loaded-table.js';
import { blaming } from './refusals.js';

type Changes = readonly Change<SqlRow>[];

/** The batch cannot be written directly. */
export class NeedsStaging extends Error {}

/** The states of one table. */
interface States {
  readonly table: Table;
  readonly rows: Changes;
  readonly deleted: readonly string[];
  /** In MySQL: the keys that the table has. */
  readonly present?: ReadonlySet<string>;
}

/** Writes the changes of tables that are ordered parents first. */
export async function writeStates(
  tx: SqlConnection,
  byTable: ReadonlyMap<Table, Changes>,
  keys: CopyForeignKeys,
): Promise<void> {
  const isPostgres = tx.dialect === 'postgres';
  const all: States[] = [];
  for (const [table, changes] of byTable) {
    const rows = changes.filter(({ row }) => row !== undefined);
    const deleted = changes.flatMap(({ key, row }) => (row === undefined ? key : []));
    const states = { table, rows, deleted };
    all.push(isPostgres ? states : await blaming(table, findInMysql(tx, states)));
  }
  const deleting = all.filter(({ deleted }) => deleted.length > 0).toReversed();
  if (deleting.length > 0 && !(await keys.isCurrent(tx))) throw new NeedsStaging();

  const remove = (states: States): Promise<void> => {
    const acting = keys.innerTo(states.table).filter(({ onDelete }) => onDelete !== 'refuse');
    return blaming(states.table, (isPostgres ? deleteInPostgres : deleteInMysql)(tx, states, acting));
  };
  // Deletions free unique values, but a parent has to wait until its children have gone or moved.
  const isLeaf = ({ table }: States): boolean => keys.innerTo(table).length === 0;
  for (const states of deleting) if (isLeaf(states)) await remove(states);
  for (const states of all)
    await blaming(states.table, (isPostgres ? putInPostgres : putInMysql)(tx, states));
  for (const states of deleting) if (!isLeaf(states)) await remove(states);
}

/** The parts of a statement. Each would hide a table of the same name. */
const [STATES, UPDATED, INSERTED, DELETED] = ['"(states)"', '"(updated)"', '"(inserted)"', '"(deleted)"'];

/** The rows of `overRows` as `STATES`, with the names of their columns. */
const named = (rows: string, columns: readonly Column[]): string =>
  `${STATES} (${listOf(columns)}) as (${rows})`;

async function putInPostgres(tx: SqlConnection, { table, rows }: States): Promise<void> {
  const { scope, path, key, writable } = table;
  const same = sameKey(table);
  for (const group of groupsOf(table, rows, [...key.filter(({ generated }) => generated), ...writable])) {
    const written = group.columns.filter(({ generated }) => !generated);
    const others = written.filter(({ name }) => !key.some((column) => column.name === name));
    const set = others.filter(({ isIdentity }) => !isIdentity);
    const fixed = [...spelledColumns(table), ...others.filter(({ isIdentity }) => isIdentity)];
    const update = `update ${scope} as t set ${set.map(({ quoted }) => `${quoted} = s.${quoted}`).join(', ')}
      from ${STATES} as s where ${same} and ${differ(set)} returning 1`;
    // Reading the update runs it first, so it frees unique values. Sorting keeps the new rows out of the search for them.
    const statement = (values: string): string => `with ${named(values, group.columns)},
      ${UPDATED} as (${set.length > 0 ? update : 'select'}),
      ${INSERTED} as (insert into ${path} (${listOf(written)}) overriding system value
        select ${listOf(written)} from ${STATES} as s where not exists (select from ${scope} as t where ${same}) order by ${listOf(key)})
      select from ${UPDATED} having count(*) < 0
      ${fixed.length > 0 ? `union all (select from ${scope} as t, ${STATES} as s where ${same} and ${differ(fixed)} limit 1)` : ''}`;
    if ((await overRows(tx, table, group, statement)).rowCount > 0) throw new NeedsStaging();
  }
}

/** The statement sees the children as they were before the actions of their keys. */
async function deleteInPostgres(
  tx: SqlConnection,
  { table, deleted }: States,
  acting: readonly InnerKey[],
): Promise<void> {
  const { scope, key } = table;
  const spelled = spelledColumns(table);
  const reached = acting.map((one) => {
    const child = one.child.table;
    return `exists (select ${child.key.map(({ quoted }) => `c.${quoted}`).join(', ')}
      from ${DELETED} as p join ${child.scope} as c on ${refers(one, 'c', 'p', key)} ${child === table ? `except table ${DELETED}` : ''})`;
  });
  const statement = (values: string): string => `with ${named(values, key)},
    ${DELETED} as (delete from ${scope} as t using ${STATES} as s where ${sameKey(table)}
      ${spelled.length > 0 ? `and not ${differ(spelled)}` : ''} returning ${key.map(({ quoted }) => `t.${quoted}`).join(', ')})
    select where ${reached.length > 0 ? `exists (select from ${DELETED}) and (${reached.join(' or ')})` : 'false'}`;
  const rows = deleted.map((one) => table.splitKey(one));
  if ((await overRows(tx, table, { columns: key, rows }, statement)).rowCount > 0) throw new NeedsStaging();
}

/** Locks the rows that the table has, and keeps only their deletions. */
async function findInMysql(tx: SqlConnection, { table, rows, deleted }: States): Promise<States> {
  const wanted = [...rows.map(({ key }) => key), ...deleted];
  const select = `${verb('mysql', 'select')} ${keySql(table)} from ${table.path}`;
  const found = await overKeys(tx, table, wanted, (where) => `${select} where ${where} for update`);
  const own = new Set(found.rows.map((row) => keyOf(table, row)));
  const present = new Set(wanted.filter((key) => own.has(table.normalKey(key))));
  // The server has found a row under another spelling.
  if (present.size !== own.size) throw new NeedsStaging();
  return { table, rows, deleted: deleted.filter((key) => present.has(key)), present };
}

async function putInMysql(tx: SqlConnection, { table, rows, present }: States): Promise<void> {
  const exists = ({ key }: Change<SqlRow>): boolean => present?.has(key) === true;
  const added = rows.filter((row) => !exists(row));
  await insertRows(tx, table, added);
  await overwriteRows(tx, table, rows.filter(exists));
}

async function deleteInMysql(
  tx: SqlConnection,
  { table, deleted }: States,
  acting: readonly InnerKey[],
): Promise<void> {
  const reached = acting.map(
    (one) => `exists (select 1 from ${one.child.path} as c where ${refers(one, 'c', 'p')})`,
  );
  const statement = (where: string): string =>
    `${verb('mysql', 'select')} 1 from ${table.path} as p where (${where}) and (${reached.join(' or ')}) limit 1`;
  if (reached.length > 0 && (await overKeys(tx, table, deleted, statement)).rowCount > 0)
    throw new NeedsStaging();
  await deleteRows(tx, table, deleted);
}
