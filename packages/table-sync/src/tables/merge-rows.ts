/** Merges changes into a table whose rows may be newer, or written by others. */
import { describeError } from '@quorate/runtime';
import {
  isForeignKeyViolation,
  isUniqueViolation,
  type SqlRow,
  sqlStateOf,
  type SqlTransaction,
} from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { Change, Conflict } from '../contract.js';
import { FEW_CHANGES, halves } from '../core/halves.js';
import { type Merge, type Merged, mergeInto } from '../core/merge.js';
import { deleteRows, insertRows, readRows, updateRows } from './table-rows.js';
import type { Table } from './table.js';
import { treeLevels } from './tree-levels.js';

type Changes = readonly Change<SqlRow>[];
type Conflicts = readonly Conflict<SqlRow>[];
type Write = (tx: SqlTransaction, changes: Changes) => Promise<Conflicts>;

/** `repair` writes every change unless the stored version is higher. */
export type Rule = Merge<SqlRow> | 'repair';

/** A missing row cannot be locked. When somebody else inserts it first, the next attempt merges with that row. */
const ATTEMPTS = 3;

/** Whether an exclusion constraint of PostgreSQL has refused a row. As with a unique value, a deletion may make room for it. */
export const isExclusionViolation = (error: unknown): boolean => sqlStateOf(error) === '23P01';

/**
 * Stores changes with few statements. If that breaks a unique constraint, as when two rows swap a value, they are stored in
 * ever smaller parts. If that fails too, the rows are deleted and inserted again, where no foreign key refers to them.
 */
export async function mergeRows(
  tx: SqlTransaction,
  table: Table,
  given: Changes,
  rule: Rule,
): Promise<Conflicts> {
  if (given.length === 0) return [];
  const changes = given.map((change) => withNormalKeys(table, change));
  const ways: ((inner: SqlTransaction) => Promise<Conflicts>)[] = [];
  // In a tree, a deletion could cascade to a row that gets another parent. Elsewhere it frees unique values.
  for (const how of table.isTree ? (['delete last', 'delete first'] as const) : (['delete first'] as const)) {
    const write: Write = (inner, part) => store(inner, table, part, rule, how);
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) ways.push((inner) => write(inner, changes));
    if (rule !== 'repair') ways.push((inner) => inParts(inner, changes, write));
  }
  if (table.layout.children.length === 0) ways.push((inner) => store(inner, table, changes, rule, 'rewrite'));
  let cause: unknown;
  for (const way of ways) {
    try {
      return await tx.savepoint(way);
    } catch (error) {
      const needsOtherOrder = table.isTree && (isForeignKeyViolation(error) || isExclusionViolation(error));
      if (!isUniqueViolation(error) && !needsOtherOrder) throw error;
      cause = error;
    }
  }
  throw isUniqueViolation(cause) ? uniqueConflict(table.path, cause) : cause;
}

/** The error for changes that no order gets past a unique constraint. */
export function uniqueConflict(where: string, cause: unknown): OutboxError {
  return new OutboxError(
    'UNIQUE_CONFLICT',
    `${where} refuses a row: ${describeError(cause)}. If another row of the copy is out of date, run reconcile; otherwise ` +
      "give the copy the source's constraints and a collation that tells the values apart. If rows of the source shifted or " +
      'swapped their values, make the constraint deferrable, or for a new load `grant set on parameter session_replication_role`',
    { cause },
  );
}

function withNormalKeys(table: Table, change: Change<SqlRow>): Change<SqlRow> {
  const key = table.normalKey(change.key);
  const base = change.base === undefined ? undefined : table.normalKey(change.base);
  return key === change.key && base === change.base
    ? change
    : { ...change, key, ...(base !== undefined && { base }) };
}

/** Reads rows under the keys that were asked for, even if this server spells a float in them differently. */
async function readAsSpelled(
  tx: SqlTransaction,
  table: Table,
  keys: readonly string[],
  lock: '' | 'for update',
): Promise<Changes> {
  const asked = new Map(keys.map((key) => [table.portableKey(key), key]));
  const rows = await readRows(tx, table, keys, lock);
  return rows.map((row) => ({ ...row, key: asked.get(table.portableKey(row.key)) ?? row.key }));
}

/** Stores changes in their order: each half together if the constraints allow it, and the last few one by one. */
async function inParts(tx: SqlTransaction, changes: Changes, write: Write): Promise<Conflicts> {
  if (changes.length <= FEW_CHANGES) return oneByOne(tx, changes, write);
  const conflicts: Conflicts[] = [];
  for (const half of halves(changes)) {
    try {
      conflicts.push(await tx.savepoint((inner) => write(inner, half)));
    } catch (error) {
      if (!isUniqueViolation(error) && !isForeignKeyViolation(error)) throw error;
      conflicts.push(await inParts(tx, half, write));
    }
  }
  return conflicts.flat();
}

async function oneByOne(tx: SqlTransaction, changes: Changes, write: Write): Promise<Conflicts> {
  const conflicts: Conflict<SqlRow>[] = [];
  for (let at = 0; at < changes.length;) {
    const step = changes.slice(at, (at += changes[at]?.formerKey === undefined ? 1 : 2));
    conflicts.push(...(await write(tx, step)));
  }
  return conflicts;
}

async function store(
  tx: SqlTransaction,
  table: Table,
  changes: Changes,
  rule: Rule,
  how: 'delete first' | 'delete last' | 'rewrite',
): Promise<Conflicts> {
  const keys = [...new Set(changes.flatMap(({ key, base = key }) => [key, base]))].sort();
  const records = await readAsSpelled(tx, table, keys, 'for update');
  const { writes, conflicts } =
    rule === 'repair' ? unlessNewer(records, changes) : mergeInto(records, changes, rule, 'keep');
  const locked = new Set(records.map(({ key }) => key));
  const present = writes.filter(({ key }) => locked.has(key));
  const kept = present.filter(({ row }) => row !== undefined);
  const deleted = new Set(present.filter(({ row }) => row === undefined).map(({ key }) => key));
  const added = writes.filter(({ key, row }) => !locked.has(key) && row !== undefined);
  const update = (): Promise<unknown> => updateRows(tx, table, kept);
  const insert = async (): Promise<void> =>
    insertRows(tx, table, (await treeLevels(tx, table, added)).flat());
  const remove = async (): Promise<void> => {
    const levels = await treeLevels(
      tx,
      table,
      records.filter(({ key }) => deleted.has(key)),
    );
    for (const level of levels.toReversed())
      await deleteRows(
        tx,
        table,
        level.map(({ key }) => key),
      );
  };
  const steps = {
    'delete first': [remove, update, insert],
    'delete last': [insert, update, remove],
    rewrite: [() => rewrite(tx, table, kept, [...deleted]), insert],
  };
  for (const step of steps[how]) await step();
  return conflicts;
}

/** Deletes rows and inserts them with their new values. Columns that are not synchronised keep theirs. */
async function rewrite(
  tx: SqlTransaction,
  table: Table,
  changes: Changes,
  deleted: readonly string[],
): Promise<void> {
  const whole = table.withAllColumns();
  const keys = changes.map(({ key }) => key);
  const stored = new Map((await readAsSpelled(tx, whole, keys, '')).map(({ key, row }) => [key, row]));
  await deleteRows(tx, table, [...deleted, ...keys]);
  const rows = changes.map((change) => {
    const given = table.columns
      .map(({ name }) => [name, change.row?.[name]] as const)
      .filter(([, value]) => value !== undefined);
    return { ...change, row: { ...stored.get(change.key), ...Object.fromEntries(given) } };
  });
  await insertRows(tx, whole, rows);
}

function unlessNewer(records: Changes, changes: Changes): Merged<SqlRow> {
  const present = new Map(records.map((record) => [record.key, record]));
  const merged = { writes: [] as Change<SqlRow>[], conflicts: [] as Conflict<SqlRow>[] };
  for (const incoming of changes) {
    const stored = present.get(incoming.key);
    if ((stored?.version ?? -Infinity) > (incoming.version ?? Infinity))
      merged.conflicts.push({ stored, incoming, kept: stored });
    else merged.writes.push(incoming);
  }
  return merged;
}
