/**
 * Repeats the changes of a log in tables that nothing else writes to.
 *
 * The fast way writes only the last state of each row, with a few statements a table. Where a constraint objects, or the copy
 * is not as the log expects, each half of the changes is tried that way, in the same transaction. The last few are made one by
 * one, in the order that the source accepted.
 */
import {
  isForeignKeyViolation,
  isUniqueViolation,
  type SqlRow,
  sqlStateOf,
  type SqlTransaction,
} from '@quorate/sql';
import { unreadText } from '@quorate/sql/internal';
import { bulkInsert, passText } from '../tables/bulk-insert.js';
import type { Change, ChangeBatch, Conflict } from '../contract.js';
import { FEW_CHANGES, halves } from '../core/halves.js';
import { deleteByValues } from '../tables/keyless-rows.js';
import { idOf } from '../tables/log-table.js';
import { uniqueConflict } from '../tables/merge-rows.js';
import { deleteRows, insertRows, moveRow, readRows, updateRows } from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';
import type { OwnCascades } from './own-cascades.js';
import { blaming } from './refusals.js';

type Changes = readonly Change<SqlRow>[];
type Conflicts = readonly Conflict<SqlRow>[];

/** The tables of a copy, parents first, and the way from a change to its table. */
export interface Copy {
  readonly tables: readonly Table[];
  readonly tableOf: (change: Pick<Change<SqlRow>, 'table'>) => Table;
}

/** The last state of a row, and whether the copy has an earlier one. */
interface Net {
  readonly existed: boolean;
  readonly change: Change<SqlRow>;
}

const VIOLATED_CONSTRAINT = '23';
const INSUFFICIENT_PRIVILEGE = '42501';

class RowMissing extends Error {}

/** Names the table in the error of a write. */
export function explained<T>(table: Table, work: Promise<T>): Promise<T> {
  const named = work.catch((error: unknown) => {
    throw isUniqueViolation(error) ? uniqueConflict(table.path, error) : error;
  });
  return blaming(table, named);
}

/** Whether tables that are ordered parents first refer to themselves or each other. */
export function isCyclic(tables: readonly Table[]): boolean {
  return tables.some(({ layout }, index) =>
    tables.slice(index).some((later) => layout.parents.includes(later.layout.id)),
  );
}

/** Stores the rows of a full load. */
export async function loadRows(
  tx: SqlTransaction,
  { tables, tableOf }: Copy,
  batch: ChangeBatch<SqlRow>,
): Promise<void> {
  // In a cycle of foreign keys no order of rows is right. The source has checked them.
  const hasCycle = isCyclic(tables);
  if (hasCycle && tx.dialect === 'postgres')
    await tx
      .savepoint((inner) => inner.query('set local session_replication_role = replica'))
      .catch((error: unknown) => {
        // The rows may still come in an order that the keys accept.
        if (sqlStateOf(error) !== INSUFFICIENT_PRIVILEGE) throw error;
      });
  const text = unreadText(batch);
  if (text !== undefined) {
    const table = tableOf({ table: idOf(text.table) });
    if (await explained(table, passText(tx, table, text))) return;
  }
  const byTable = new Map(tables.map((table): [Table, Change<SqlRow>[]] => [table, []]));
  for (const change of batch.changes) byTable.get(tableOf(change))?.push(change);
  for (const [table, rows] of byTable)
    if (rows.length > 0) await explained(table, bulkInsert(tx, hasCycle ? table.unchecked() : table, rows));
}

/**
 * Stores changes. A change of a row that the copy lacks is a conflict, and so is an insert of one that it has. The
 * exception is the deletion of a row that one of the transaction's `cascades` may have taken.
 */
export async function replayChanges(
  tx: SqlTransaction,
  copy: Copy,
  changes: Changes,
  cascades: OwnCascades,
): Promise<readonly Conflict<SqlRow>[]> {
  if (changes.length === 0) return [];
  const conflicts = await attempt(tx, copy, changes, cascades);
  if (conflicts !== undefined) return conflicts;
  if (tx.dialect === 'postgres') return inParts(tx, copy, changes, cascades);
  try {
    return await tx.savepoint((inner) => inParts(inner, copy, changes, cascades));
  } catch (error) {
    // MySQL checks foreign keys after each row; the source has checked them after a statement or at its commit.
    if (!isForeignKeyViolation(error) || !isClosed(copy)) throw error;
    return inParts(tx, unchecked(copy), changes, cascades);
  }
}

function unchecked({ tables, tableOf }: Copy): Copy {
  const twins = new Map(tables.map((table) => [table, table.unchecked()]));
  return { tables: [...twins.values()], tableOf: (change) => twins.get(tableOf(change)) ?? tableOf(change) };
}

async function inParts(
  tx: SqlTransaction,
  copy: Copy,
  changes: Changes,
  cascades: OwnCascades,
): Promise<Conflicts> {
  // The rows that one statement deleted from a tree may refer to each other, and `halves` keeps them together.
  const few = changes.some((change) => change.row === undefined && copy.tableOf(change).isTree)
    ? 2
    : FEW_CHANGES;
  if (changes.length <= few) return inOrder(tx, copy.tableOf, changes, cascades);
  const conflicts: Conflicts[] = [];
  for (const half of halves(changes))
    conflicts.push((await attempt(tx, copy, half, cascades)) ?? (await inParts(tx, copy, half, cascades)));
  return conflicts.flat();
}

/** Tries the fast way. Resolves with undefined, and changes nothing, if the order of the changes matters. */
async function attempt(
  tx: SqlTransaction,
  copy: Copy,
  changes: Changes,
  cascades: OwnCascades,
): Promise<Conflicts | undefined> {
  const deletesByValues = (change: Change<SqlRow>): boolean =>
    change.row === undefined && copy.tableOf(change).key.length === 0;
  const keyless = new Set(changes.filter(deletesByValues).map(copy.tableOf));
  const needsOrder =
    keyless.size > 0
      ? ![...keyless].every(mayReorder)
      : changes.some(({ formerKey }) => formerKey !== undefined);
  if (needsOrder) return undefined;
  try {
    return await tx.savepoint((inner) =>
      keyless.size > 0
        ? aroundOthers(inner, copy, keyless, changes, cascades)
        : together(inner, copy, changes, cascades).then(() => []),
    );
  } catch (error) {
    if (error instanceof RowMissing || sqlStateOf(error)?.startsWith(VIOLATED_CONSTRAINT) === true)
      return undefined;
    throw error;
  }
}

/** Whether no foreign key refers to a table, so that its deletions reach no other row. */
const isLeaf = ({ layout }: Table): boolean => layout.children.length === 0;

/** The triggers of a table without a key see each of its changes, in the source's order. */
const mayReorder = (table: Table): boolean => isLeaf(table) && table.layout.triggers.length === 0;

/**
 * Deletes the rows of tables without a key before all other changes, and inserts their new rows afterwards. A foreign key of the
 * copy could otherwise change the values by which such a row is found.
 */
async function aroundOthers(
  tx: SqlTransaction,
  copy: Copy,
  keyless: ReadonlySet<Table>,
  changes: Changes,
  cascades: OwnCascades,
): Promise<Conflicts> {
  const nets = [...keyless].map((table) => ({
    table,
    ...netRows(changes.filter((change) => copy.tableOf(change) === table)),
  }));
  for (const { table, deleted, followsInsert } of nets)
    if (
      (await blaming(table, deleteByValues(tx, table, deleted))) < deleted.length &&
      (followsInsert || !(await cascades.mayHaveTaken(tx, table, deleted)))
    )
      throw new RowMissing();
  const others = changes.filter((change) => !keyless.has(copy.tableOf(change)));
  const conflicts =
    others.length === 0
      ? []
      : ((await attempt(tx, copy, others, cascades)) ?? (await inParts(tx, copy, others, cascades)));
  for (const { table, inserted } of nets) await blaming(table, insertRows(tx, table, inserted));
  return conflicts;
}

/**
 * The changes of a table without a key, less the rows that come and go. A row that was parsed or changed on the way is not
 * recognised, so with `followsInsert` a deletion may still mean one of `inserted`.
 */
function netRows(changes: Changes): { deleted: string[]; inserted: Changes; followsInsert: boolean } {
  const [deleted, inserted] = [[] as string[], new Map<string, Change<SqlRow>[]>()];
  let followsInsert = false;
  for (const change of changes) {
    if (change.row !== undefined) {
      const isText = Object.values(change.row).every((value) => value === null || typeof value === 'string');
      const key = isText ? JSON.stringify(change.row) : '';
      const same = inserted.get(key) ?? [];
      same.push(change);
      inserted.set(key, same);
    } else if (inserted.get(change.key)?.pop() === undefined) {
      deleted.push(change.key);
      followsInsert ||= inserted.size > 0;
    }
  }
  return { deleted, inserted: [...inserted.values()].flat(), followsInsert };
}

/** Whether all foreign keys stay among the tables of the copy, so that the log has every change that they cause. */
function isClosed({ tables }: Copy): boolean {
  const ids = new Set(tables.map(({ layout }) => layout.id));
  return tables.every(({ layout }) => [...layout.parents, ...layout.children].every((id) => ids.has(id)));
}

async function inOrder(
  tx: SqlTransaction,
  tableOf: Copy['tableOf'],
  changes: Changes,
  cascades: OwnCascades,
): Promise<readonly Conflict<SqlRow>[]> {
  const conflicts: Conflict<SqlRow>[] = [];
  let moved: string | undefined;
  for (const change of changes) {
    const table = tableOf(change);
    const isDone = change.row === undefined && change.key === moved;
    moved = change.formerKey;
    if (isDone) continue;
    const conflict = await explained(table, alone(tx, table, change));
    if (conflict === undefined) continue;
    if (change.row !== undefined || !(await cascades.mayHaveTaken(tx, table, [change.key])))
      conflicts.push(conflict);
  }
  return conflicts;
}

/** Deletions come last where they could cascade to a row that got another parent. Elsewhere they come first, and free unique values. */
async function together(
  tx: SqlTransaction,
  { tables, tableOf }: Copy,
  changes: Changes,
  cascades: OwnCascades,
): Promise<void> {
  const nets = new Map(tables.map((table) => [table, new Map<unknown, Net>()]));
  for (const change of changes) {
    const table = tableOf(change);
    const rows = nets.get(table);
    const key = table.key.length === 0 ? change : change.key;
    const before = rows?.get(key);
    const rest = change.base === undefined ? undefined : before?.change.row;
    rows?.set(key, {
      existed: before?.existed ?? change.inserted !== true,
      change: rest === undefined ? change : { ...change, row: { ...rest, ...change.row } },
    });
  }
  const pick = (table: Table, existed: boolean, exists: boolean): Change<SqlRow>[] =>
    [...(nets.get(table)?.values() ?? [])]
      .filter((net) => net.existed === existed && (net.change.row !== undefined) === exists)
      .map(({ change }) => change);
  const remove = async (table: Table): Promise<void> => {
    const keys = pick(table, true, false).map(({ key }) => key);
    if (
      (await blaming(table, deleteRows(tx, table, keys))) !== keys.length &&
      !(await cascades.mayHaveTaken(tx, table, keys))
    )
      throw new RowMissing();
  };
  const changed = tables.filter((table) => nets.get(table)?.size !== 0);
  for (const table of changed) if (isLeaf(table)) await remove(table);
  for (const table of changed) {
    await blaming(table, insertRows(tx, table, pick(table, false, true)));
    if (!(await blaming(table, updateRows(tx, table, pick(table, true, true))))) throw new RowMissing();
  }
  for (const table of changed.toReversed()) if (!isLeaf(table)) await remove(table);
}

async function alone(
  tx: SqlTransaction,
  table: Table,
  incoming: Change<SqlRow>,
): Promise<Conflict<SqlRow> | undefined> {
  const { key, row, formerKey, base, inserted } = incoming;
  const missing = { stored: undefined, incoming, kept: undefined };
  if (table.key.length === 0 && row === undefined)
    return (await deleteByValues(tx, table, [key])) === 1 ? undefined : missing;
  if (table.key.length === 0) await insertRows(tx, table, [incoming]);
  else if (row === undefined) return (await deleteRows(tx, table, [key])) === 1 ? undefined : missing;
  else {
    if (formerKey !== undefined) await moveRow(tx, table, formerKey, key, row);
    // A collation may find the row of another key.
    const stored = (await readRows(tx, table, [key], 'for update')).filter((one) =>
      table.isSameKey(one.key, key),
    );
    const exists = stored.length > 0;
    if (!exists && base !== undefined) return missing;
    await (exists ? updateRows : insertRows)(tx, table, [incoming]);
    if (stored.length !== (inserted === true ? 0 : 1)) return { stored: stored[0], incoming, kept: incoming };
  }
  return undefined;
}
