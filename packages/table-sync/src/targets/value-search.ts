/**
 * Finds the value for which a write of many rows has failed. Servers name no row, and PostgreSQL no column either. So after the
 * failure, halves of the rows are offered to the server again, without writing to the copy.
 */
import { describeError } from '@quorate/runtime';
import type { SqlRow, SqlTransaction } from '@quorate/sql';
import type { Change } from '../contract.js';
import { type Column, toParameter } from '../tables/columns.js';
import { listOf, overRows } from '../tables/statements.js';
import { groupsOf } from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';
import { culpritOf } from './refusals.js';
import { addPlace, exceedsSql, lacksPlace, type PlacedValue } from './refused-value.js';
import { createScratch } from './staging.js';

/** The changes of some tables. */
export type Written = Iterable<readonly [Table, readonly Change<SqlRow>[]]>;

type Values = readonly unknown[];
/** Resolves with the reason if the server refuses one of the rows. */
type Offer = (columns: readonly Column[], rows: readonly Values[]) => Promise<string | undefined>;

/**
 * Adds the table, column and key to an error about one of the values that were `written`. `inTransaction` runs its work with the
 * settings of `useExactText`. Never rejects: if the search fails, the error stays as it is.
 */
export async function nameValue(
  error: unknown,
  written: () => Written,
  inTransaction: (work: (tx: SqlTransaction) => Promise<void>) => Promise<void>,
): Promise<void> {
  if (!lacksPlace(error)) return;
  await inTransaction(async (tx) => {
    const all = [...written()];
    const blamed = all.filter(([{ path }]) => path === culpritOf(error));
    for (const [table, changes] of blamed.length > 0 ? blamed : all) {
      const rows = changes.filter(({ row }) => row !== undefined);
      const found = firstRefusedByUs(table, rows, error) ?? (await firstRefusedByServer(tx, table, rows));
      if (found === undefined) continue;
      addPlace(error, found);
      return;
    }
  }).catch(() => undefined);
}

function firstRefusedByUs(
  table: Table,
  changes: readonly Change<SqlRow>[],
  error: Error,
): PlacedValue | undefined {
  for (const { columns, rows, keys } of groupsOf(table, changes))
    for (const [place, column] of columns.entries())
      for (const [at, row] of rows.entries())
        try {
          toParameter(column, row[place], table.label);
        } catch (own) {
          if (describeError(own) === describeError(error))
            return { table, column, key: keys[at] ?? '', value: row[place] };
        }
  return undefined;
}

async function firstRefusedByServer(
  tx: SqlTransaction,
  table: Table,
  changes: readonly Change<SqlRow>[],
): Promise<PlacedValue | undefined> {
  if (tx.dialect === 'postgres') return search(table, changes, offerToPostgres(tx, table));
  const scratch = await createScratch(tx, table, 'search', 'index');
  try {
    return await search(table, changes, offerToMysql(tx, scratch));
  } finally {
    await tx.query(`drop temporary table ${scratch.path}`);
  }
}

async function search(
  table: Table,
  changes: readonly Change<SqlRow>[],
  offer: Offer,
): Promise<PlacedValue | undefined> {
  for (const { columns, rows, keys } of groupsOf(table, changes)) {
    if ((await offer(columns, rows)) === undefined) continue;
    const at = await firstOf(
      rows.length,
      async (from, to) => (await offer(columns, rows.slice(from, to))) !== undefined,
    );
    const row = rows[at] ?? [];
    // MySQL would miss the other columns of a row, but it names the one that it refuses.
    const place =
      table.dialect === 'mysql'
        ? lastNamedIn((await offer(columns, [row])) ?? '', columns)
        : await firstOf(
            columns.length,
            async (from, to) => (await offer(columns.slice(from, to), [row.slice(from, to)])) !== undefined,
          );
    const column = columns[place];
    return column && { table, column, key: keys[at] ?? '', value: row[place] };
  }
  return undefined;
}

/** The first of `count` items that is refused, given that one is. */
async function firstOf(
  count: number,
  isRefused: (from: number, to: number) => Promise<boolean>,
): Promise<number> {
  let [from, to] = [0, count];
  while (to - from > 1) {
    const middle = Math.floor((from + to) / 2);
    [from, to] = (await isRefused(from, middle)) ? [from, middle] : [middle, to];
  }
  return from;
}

/** A message quotes the value first, which may look like a name. */
function lastNamedIn(message: string, columns: readonly Column[]): number {
  const places = columns.map(({ name }) =>
    Math.max(...[`'${name}'`, `\`${name}\``, `.${name}'`].map((quoted) => message.lastIndexOf(quoted))),
  );
  return places.indexOf(Math.max(0, ...places));
}

function reasonOf(error: unknown): string {
  if (!lacksPlace(error)) throw error;
  return error.message;
}

function offerToPostgres(tx: SqlTransaction, table: Table): Offer {
  return async (columns, rows) => {
    const exceeds = columns.map((column, at) => exceedsSql(table, column, `v.c${at}`)).join(' or ');
    // The text of each row makes the server read all its values.
    const statement = (values: string): string =>
      `select max(length(v::text)) from (${values}) as v having bool_or(${exceeds})`;
    return tx
      .savepoint((inner) => overRows(inner, table, { columns, rows }, statement))
      .then(({ rowCount }) => (rowCount > 0 ? 'a limit of the column' : undefined), reasonOf);
  };
}

function offerToMysql(tx: SqlTransaction, scratch: Table): Offer {
  return (columns, rows) =>
    overRows(
      tx,
      scratch,
      { columns, rows },
      (values) => `${scratch.verb('insert')} into ${scratch.path} (${listOf(columns)}) values ${values}`,
    ).then(() => undefined, reasonOf);
}
