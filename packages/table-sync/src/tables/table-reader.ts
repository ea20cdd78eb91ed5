/**
 * Collects the rows of a table, in the order of its key or of a watermark. The positions are:
 *
 *     key                      without a watermark
 *     [null, key, "nulls"]     in a first load, which begins with the rows that have no mark
 *     [mark, key]              afterwards
 *
 * A timestamp of whole seconds is shared by all writes of that second, also by later ones with lower keys. So a position must
 * not enter a second before that second is over. The run notes the highest mark and waits a second; marks up to that one are then
 * settled. No mark is ever compared with a clock.
 *
 * A row that changes every second is never settled. With `mayRepeat`, rows with later marks are collected too. They do not move
 * the position, so the next run reads them again. Otherwise the run keeps the newest page from before the wait, and collects those
 * of its rows that have moved on as they were then. No later run can read those values again.
 */
import { once } from 'node:events';
import { abortable, systemRuntime } from '@quorate/runtime';
import type { SqlConnection, SqlRow } from '@quorate/sql';
import type { Change } from '../contract.js';
import { type Column, textSql } from './columns.js';
import { bind } from './statements.js';
import { type PageQuery, selectPage } from './table-pages.js';
import { keyOf, readRows, rowSql, toChange } from './table-rows.js';
import { type Table, unsuitableKey } from './table.js';

/** Rows of a table, and the position from which a later run continues. */
interface Page {
  readonly table: Table;
  readonly changes: readonly Change<SqlRow>[];
  readonly position: string;
}

/** One run over a table. */
export interface Reading {
  /** Runs `work` in a transaction of its own, with the settings of `useExactText`. */
  readonly read: <T>(work: (tx: SqlConnection, table: Table) => Promise<T>) => Promise<T>;
  readonly limit: number;
  readonly signal: AbortSignal | undefined;
  /** Whether the target may get a row twice. */
  readonly mayRepeat: boolean;
  /** Called when a first load finds rows without a mark. */
  readonly onNulls: (table: Table) => void;
}

type Marked = readonly [mark: string, key: string];

const NULLS = 'nulls';
/** A timer may be a little early. */
const SECOND_MS = 1_020;

/** Yields the rows after a key. With `nullIn`, only those that have a null in that column. */
export async function* pagesByKey(
  { read, limit }: Reading,
  start: string | undefined,
  nullIn?: string,
): AsyncGenerator<Page> {
  for (let afterKey = start; ;) {
    const page = await read(async (tx, table) => {
      const query = { select: () => rowSql(table), limit, afterKey };
      if (nullIn === undefined) return readPage(tx, table, query);
      const column = table.column(nullIn);
      return table.isNullable(column) ? readPage(tx, table, { ...query, nullIn: column }) : undefined;
    });
    afterKey = page?.changes.at(-1)?.key;
    if (page === undefined || afterKey === undefined) return;
    yield { table: page.table, changes: page.changes, position: afterKey };
  }
}

/** Yields the rows whose `watermark` has risen since a position. */
export async function* pagesByMark(
  reading: Reading,
  start: string | undefined,
  watermark: string,
): AsyncGenerator<Page> {
  const [mark = null, key = '', phase] = JSON.parse(start ?? '[]') as [(string | null)?, string?, string?];
  if (mark === null) {
    // Up to version 1.3.0, a position with a null did not say which rows had been read.
    const afterKey = phase === NULLS ? key : undefined;
    for await (const page of pagesByKey(reading, afterKey, watermark)) {
      if (afterKey === undefined) reading.onNulls(page.table);
      yield { ...page, position: JSON.stringify([null, page.position, NULLS]) };
    }
  }
  yield* markedPages(reading, mark === null ? undefined : [mark, key], watermark);
}

async function* markedPages(
  { read, limit, signal, mayRepeat }: Reading,
  start: Marked | undefined,
  watermark: string,
): AsyncGenerator<Page> {
  let after = start;
  /** For whole seconds: the highest row before the wait, and the last row that is not in a later second. */
  let [highest, settled]: (Marked | undefined)[] = [];
  /** The newest rows before the wait, by their keys, until they are read again. */
  const earlier = new Map<string, () => Change<SqlRow>>();
  for (;;) {
    const page = await read(async (tx, table) => {
      const column = table.column(watermark);
      const query = { limit, afterKey: after?.[1], mark: { column, after: after?.[0] } };
      const markSql = `${textSql(column)} as sync_mark`;
      if (highest === undefined && hasWholeSeconds(column)) {
        const select = (): string => `${rowSql(table)}, ${markSql}`;
        const newest = { ...query, select, limit: mayRepeat ? 1 : limit, isReversed: true };
        return { table, rows: await selectPage(tx, table, newest) };
      }
      const isSettled = (values: unknown[]): string =>
        highest === undefined ? 'true' : `${column.quoted} <= ${bind(table, column, highest[0], values)}`;
      const select = (values: unknown[]): string =>
        `${rowSql(table)}, ${markSql}, case when ${isSettled(values)} then 1 end as sync_settled`;
      return readPage(tx, table, { ...query, select });
    });
    const { table, rows } = page;
    const placeOf = (row: SqlRow | undefined): Marked | undefined =>
      row && [String(row['sync_mark']), keyOf(table, row)];
    if (rows.length === 0) return;
    if (!('changes' in page)) {
      highest = settled = placeOf(rows[0]);
      for (const row of mayRepeat ? [] : rows) earlier.set(keyOf(table, row), () => toChange(table, row));
      await realSecond(signal);
      continue;
    }
    after = placeOf(rows.at(-1));
    const lastSettled = rows.findLastIndex((row) => row['sync_settled'] !== null);
    settled = placeOf(rows[lastSettled]) ?? settled;
    const changes = page.changes.slice(0, mayRepeat ? limit : lastSettled + 1);
    const endsSettled = changes.length < rows.length;
    for (const { key } of changes) earlier.delete(key);
    if (endsSettled) changes.push(...(await stillPresent(read, earlier)));
    for (let at = 0; at < changes.length; at += limit)
      yield { table, changes: changes.slice(at, at + limit), position: JSON.stringify(settled) };
    if (endsSettled) return;
    // Under steady writes no page is ever empty, and only a new run settles further seconds.
    if (highest !== undefined && page.isLast) return;
  }
}

/** Leaves out the rows that have been deleted since they were read. */
async function stillPresent(
  read: Reading['read'],
  earlier: ReadonlyMap<string, () => Change<SqlRow>>,
): Promise<Change<SqlRow>[]> {
  if (earlier.size === 0) return [];
  const present = await read((tx, table) => readRows(tx, table, [...earlier.keys()]));
  return present.flatMap(({ key }) => earlier.get(key)?.() ?? []);
}

const hasWholeSeconds = ({ kind, scale }: Column): boolean =>
  (kind === 'instant' || kind === 'datetime') && scale === 0;

/** The second has to pass for the server, so neither a virtual runtime nor fake timers may skip it or hold it up. */
async function realSecond(signal: AbortSignal | undefined): Promise<void> {
  const keepAlive = systemRuntime.setTimer(2 * SECOND_MS, () => undefined, { keepAlive: true });
  try {
    // eslint-disable-next-line no-restricted-properties -- the one timer that fake timers leave alone
    await abortable(once(AbortSignal.timeout(SECOND_MS), 'abort'), signal);
  } finally {
    keepAlive.cancel();
  }
}

async function readPage(
  tx: SqlConnection,
  table: Table,
  query: PageQuery,
): Promise<Omit<Page, 'position'> & { readonly rows: readonly SqlRow[]; readonly isLast: boolean }> {
  const { limit } = query;
  // One more row shows a key that occurs twice at the end of the page.
  const rows = await selectPage(tx, table, { ...query, limit: limit + 1 });
  const changes = rows.map((row) => toChange(table, row));
  const hasNull = rows.some((row) => table.key.some((_, index) => row[`sync_k${index}`] === null));
  if (hasNull || new Set(changes.map(({ key }) => key)).size < changes.length)
    throw unsuitableKey(
      table.naming.table,
      table.key.map(({ name }) => name),
      table.layout.primaryKey,
    );
  return {
    table,
    rows: rows.slice(0, limit),
    changes: changes.slice(0, limit),
    isLast: rows.length <= limit,
  };
}
