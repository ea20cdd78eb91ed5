/**
 * Empties the tables of a copy.
 *
 * For each deleted row, PostgreSQL looks for rows that refer to it. Without an index it scans their whole table, even if this
 * transaction has just emptied it. That is avoided with whichever right the role happens to have.
 */
import {
  isLockTimeout,
  quoteIdentifier,
  type SqlConnection,
  type SqlRow,
  sqlStateOf,
  type SqlTransaction,
} from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { ChangeBatch } from '../contract.js';
import { type ForeignKey, foreignKeysTo, indexAdvice } from './foreign-keys.js';
import { verb } from './statements.js';
import type { Table } from './table.js';

interface Clearing {
  readonly isTruncated?: (table: Table) => boolean;
  /** The tables hold only a part of a first load, so their readers may be kept waiting. */
  readonly isIncomplete?: boolean;
  /** Called before a deletion that stays slow, with the error that names the missing index. */
  readonly onSlow?: ((reason: Error) => unknown) | undefined;
}

/** Scans of this many pages in all, or so few scans, are not worth avoiding. */
const CHEAP_PAGES = 20_000;
const CHEAP_SCANS = 10;
/** A missing right, a foreign key of another table, a table that is in use, and a view. */
const NOT_ALLOWED = ['42501', '0A000', '55006', '42809'];
/** Autovacuum gives way to a statement that has waited for a second. */
const LOCK_TIMEOUT = '2s';

/** Empties the tables that a batch says, children first. Refuses tables that should be empty and are not. */
export async function clearTables(
  tx: SqlTransaction,
  tables: readonly Table[],
  { reset, expectsEmpty }: Pick<ChangeBatch<SqlRow>, 'reset' | 'expectsEmpty'>,
  { isTruncated = () => false, isIncomplete = false, onSlow }: Clearing = {},
): Promise<void> {
  for (const { path, scope } of expectsEmpty === true ? tables.toReversed() : [])
    if ((await tx.query(`select 1 from ${scope} limit 1`)).rowCount > 0)
      throw new OutboxError(
        'TARGET_NOT_EMPTY',
        `${path} has rows, but no position says that they are a copy of this source. Check the connection URL and the run's name; ` +
          'if both are right, empty the table',
      );
  const emptied = tables.filter((table) => reset === true || isTruncated(table));
  for (const table of emptied.toReversed()) {
    // MySQL checks foreign keys row by row, so it cannot empty a table that refers to itself.
    const statement = `${verb(table.dialect, 'delete', table.isTree ? ['foreign_key_checks = 0'] : [])} from ${table.scope}`;
    const keys = table.dialect === 'postgres' ? await foreignKeysTo(tx, table) : [];
    const missing = await missingIndexes(tx, table, keys);
    if (missing === undefined) {
      await tx.query(statement);
      continue;
    }
    // No check is needed if every row that could refer to this table goes too.
    const needsNoCheck =
      isPlain(table) &&
      keys.every(({ id }) => emptied.some(({ layout }) => layout.id === id && !layout.isFiltered));
    if (needsNoCheck && (await attempt(tx, 'session_replication_role', 'replica', statement))) continue;
    const truncate = `truncate ${emptied.map(({ scope }) => scope).join(', ')}`;
    if (isIncomplete && emptied.every(isPlain) && (await attempt(tx, 'lock_timeout', LOCK_TIMEOUT, truncate)))
      return;
    await onSlow?.(missing);
    await tx.query(statement);
  }
}

/** Whether a deletion fires no trigger or rule of the user's, and reaches every row. */
const isPlain = ({ layout }: Table): boolean => layout.takesCopy && layout.triggers.length === 0;

/** The error that names the indexes without which a table is slow to empty, if there are any. */
async function missingIndexes(
  tx: SqlConnection,
  table: Table,
  keys: readonly ForeignKey[],
): Promise<OutboxError | undefined> {
  const scanning = keys.filter(({ scannedPages }) => (scannedPages ?? 0) > 0);
  if (scanning.length === 0) return undefined;
  const pages = scanning.reduce((sum, { scannedPages }) => sum + (scannedPages ?? 0), 0);
  const cheapRows = Math.max(CHEAP_SCANS, Math.floor(CHEAP_PAGES / pages));
  if ((await tx.query(`select 1 from ${table.scope} offset $1 limit 1`, [cheapRows])).rowCount === 0)
    return undefined;
  const advice = scanning.map((key) => indexAdvice(table, key)).join('. Also, ');
  return new OutboxError(
    'INDEX_MISSING',
    `emptying the copy is slow, because a foreign key has no index: ${advice}`,
  );
}

/** Runs one statement under a setting. Resolves with false, and changes nothing, if the server does not allow that. */
async function attempt(
  tx: SqlTransaction,
  setting: string,
  value: string,
  statement: string,
): Promise<boolean> {
  try {
    await tx.savepoint(async (inner) => {
      const { rows } = await inner.query('select current_setting($1) as before', [setting]);
      await inner.query('select set_config($1, $2, true)', [setting, value]);
      await inner.query(statement);
      await inner.query('select set_config($1, $2, true)', [setting, rows[0]?.['before']]);
    });
    return true;
  } catch (error) {
    if (isLockTimeout(error) || NOT_ALLOWED.includes(sqlStateOf(error) ?? '')) return false;
    throw error;
  }
}

/** The error for emptying tables for a new load, if other tables refer to their rows, which the source may still have. */
export async function findReferenced(
  tx: SqlConnection,
  tables: readonly Table[],
): Promise<OutboxError | undefined> {
  for (const { path, layout, dialect } of tables)
    for (const {
      id,
      name,
      path: other = quoteIdentifier(dialect, name),
      ownColumns = [],
    } of layout.referrers) {
      if (tables.some((table) => table.layout.id === id)) continue;
      const refers = ownColumns.map((column) => `${quoteIdentifier(dialect, column)} is not null`);
      if (
        (await tx.query(`select 1 from ${other} where ${['true', ...refers].join(' and ')} limit 1`))
          .rowCount > 0
      )
        return new OutboxError(
          'TABLE_REFERENCED',
          `a new load that comes in parts has to empty ${path}, and rows of ${other} refer to it. Let one process serve the ` +
            'target, so that the load is merged into the rows; or drop the foreign key until the load is done',
        );
    }
  return undefined;
}
