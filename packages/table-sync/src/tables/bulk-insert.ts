/** Inserts the rows of a load by PostgreSQL's COPY where that is possible. See `bench/sync-load.ts`. */
import type { SqlConnection, SqlRow } from '@quorate/sql';
import { copyIn, type CopyText } from '@quorate/sql/internal';
import { type Column, takesAnyText, toParameter } from './columns.js';
import type { Change } from '../contract.js';
import { checkWholeCharacters, listOf } from './statements.js';
import { insertRows } from './table-rows.js';
import type { Table } from './table.js';

type Changes = readonly Change<SqlRow>[];

/** The server works on one chunk while the next is made. */
const CHUNK_LENGTH = 32_768;
const SPECIAL = /[\\\t\n\r\ud800-\udfff]/;
const ESCAPES: Readonly<Record<string, string>> = { '\\': '\\\\', '\t': '\\t', '\n': '\\n', '\r': '\\r' };

/** Inserts rows, and fails with a unique violation if one of them exists. */
export async function bulkInsert(tx: SqlConnection, table: Table, changes: Changes): Promise<void> {
  const columns = table.layout.takesCopy ? sharedColumns(table, changes) : [];
  if (columns.length === 0 || !(await copyIn(tx, copySql(table, columns), chunksOf(table, columns, changes))))
    await insertRows(tx, table, changes);
}

/** Passes the source's text on. Resolves with false, and does nothing, if a value needs a check, or a column is left out. */
export async function passText(tx: SqlConnection, table: Table, text: CopyText): Promise<boolean> {
  const columns = text.table.columns.flatMap(({ name }, index) =>
    table.writable.filter(
      (column) => column.name === name && (takesAnyText(column) || column.declared === text.types[index]),
    ),
  );
  if (!table.layout.takesCopy || table.version !== undefined || columns.length < text.types.length)
    return false;
  if (!table.key.every(({ name }) => columns.some((column) => column.name === name))) return false;
  return copyIn(tx, copySql(table, columns), [text.bytes]);
}

const copySql = ({ path }: Table, columns: readonly Column[]): string =>
  `copy ${path} (${listOf(columns)}) from stdin`;

/** The columns that the rows have; none if they differ, or if a change has a key or a version that its row lacks. */
function sharedColumns({ writable, key, version }: Table, changes: Changes): Column[] {
  const has = ({ name }: Column, change: Change<SqlRow> | undefined): boolean =>
    change?.row?.[name] !== undefined;
  const isShared = (column: Column): boolean => {
    const isGiven = has(column, changes[0]);
    return changes.every((change) => has(column, change) === isGiven);
  };
  const isWhole = version === undefined && key.every((column) => has(column, changes[0]));
  return isWhole && writable.every(isShared) ? writable.filter((column) => has(column, changes[0])) : [];
}

/** The rows in COPY's text format. */
function* chunksOf(table: Table, columns: readonly Column[], changes: Changes): Generator<string> {
  let chunk = '';
  for (const { row = {} } of changes) {
    let separator = '';
    for (const column of columns) {
      chunk += separator + fieldOf(table, column, row[column.name]);
      separator = '\t';
    }
    chunk += '\n';
    if (chunk.length < CHUNK_LENGTH) continue;
    yield chunk;
    chunk = '';
  }
  yield chunk;
}

function fieldOf(table: Table, column: Column, value: unknown): string {
  const text = toParameter(column, value, table.label) as string | null;
  if (text === null) return '\\N';
  if (!SPECIAL.test(text)) return text;
  checkWholeCharacters(table, column, text);
  return text.replace(/[\\\t\n\r]/g, (special) => ESCAPES[special] ?? special);
}
