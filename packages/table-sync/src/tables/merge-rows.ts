/** Merges changes into a table whose rows may be newer, or written by others. */
import { describeError } from '@quorate/runtime';
import { isUniqueViolation, type SqlRow, type SqlTransaction } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { Change, Conflict } from '../contract.js';
import { type Merge, type Merged, mergeInto } from '../core/merge.js';
import { deleteRows, insertRows, readRows, updateRows } from './table-rows.js';
import type { Table } from './table.js';

type Changes = readonly Change<SqlRow>[];
type Conflicts = readonly Conflict<SqlRow>[];

/** `repair` writes every change unless the stored version is higher. */
export type Rule = Merge<SqlRow> | 'repair';

/** A missing row cannot be locked. When somebody else inserts it first, the next attempt merges with that row. */
const ATTEMPTS = 3;

/**
 * Stores changes with few statements. If that breaks a unique constraint, as when two rows swap a value, they are stored one
 * by one in their order. If that fails too, the rows are deleted and inserted again, where no foreign key refers to them.
 */
export async function mergeRows(
  tx: SqlTransaction,
  table: Table,
  given: Changes,
  rule: Rule,
): Promise<Conflicts> {
  if (given.length === 0) return [];
  const changes = given.map((change) => withNormalKeys(table, change));
  const together = (inner: SqlTransaction): Promise<Conflicts> => store(inner, table, changes, rule);
  const ways = Array.from({ length: ATTEMPTS }, () => together);
  if (rule !== 'repair') ways.push((inner) => oneByOne(inner, table, changes, rule));
  if (table.layout.children.length === 0) ways.push((inner) => store(inner, table, changes, rule, 'rewrite'));
  let cause: unknown;
  for (const way of ways) {
    try {
      return await tx.savepoint(way);
    } catch (error) {
      if (!isUniqueViolation(error)) throw error;
      cause = error;
    }
  }
  throw uniqueConflict(table.path, cause);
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

async function oneByOne(tx: SqlTransaction, table: Table, changes: Changes, rule: Rule): Promise<Conflicts> {
  const conflicts: Conflict<SqlRow>[] = [];
  for (let at = 0; at < changes.length;) {
    const step = changes.slice(at, (at += changes[at]?.formerKey === undefined ? 1 : 2));
    conflicts.push(...(await store(tx, table, step, rule)));
  }
  return conflicts;
}

async function store(
  tx: SqlTransaction,
  table: Table,
  changes: Changes,
  rule: Rule,
  how?: 'rewrite',
): Promise<Conflicts> {
  const keys = [...new Set(changes.flatMap(({ key, base = key }) => [key, base]))].sort();
  const records = await readRows(tx, table, keys, 'for update');
  const { writes, conflicts } =
    rule === 'repair' ? unlessNewer(records, changes) : mergeInto(records, changes, rule, 'keep');
  const locked = new Set(records.map(({ key }) => key));
  const present = writes.filter(({ key }) => locked.has(key));
  const kept = present.filter(({ row }) => row !== undefined);
  const deleted = present.filter(({ row }) => row === undefined).map(({ key }) => key);
  if (how === 'rewrite') await rewrite(tx, table, kept, deleted);
  else {
    await deleteRows(tx, table, deleted);
    await updateRows(tx, table, kept);
  }
  await insertRows(
    tx,
    table,
    writes.filter(({ key, row }) => !locked.has(key) && row !== undefined),
  );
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
  const stored = new Map((await readRows(tx, whole, keys)).map(({ key, row }) => [key, row]));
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
