/** Statements on many rows, under settings that keep every value exact, whatever the connection's own are. */
import { describeValue } from '@quorate/runtime/internal';
import type { ServerDialect, SqlConnection, SqlRow } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import { type Column, toParameter } from './columns.js';

/** The parts of a table that a statement names. */
interface Table {
  readonly dialect: ServerDialect;
  readonly path: string;
  readonly label: string;
}

const POSTGRES_SETTINGS = {
  TimeZone: 'UTC',
  DateStyle: 'ISO',
  IntervalStyle: 'postgres',
  extra_float_digits: '3',
  bytea_output: 'hex',
};
const SPECIAL = /["\\\ud800-\udfff]/;
const MYSQL_SETTINGS = [`time_zone = '+00:00'`, `sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'`];
const MYSQL_MAX_ROWS = 512;
const MYSQL_MAX_PARAMETERS = 60_000;
/** Well below the default of `max_allowed_packet`. */
const MYSQL_MAX_BYTES = 2 ** 21;

/** Changes PostgreSQL's settings until the end of `tx`. */
export async function useExactText(
  tx: SqlConnection,
  settings: Readonly<SqlRow> = POSTGRES_SETTINGS,
): Promise<void> {
  if (tx.dialect !== 'postgres') return;
  const calls = Object.keys(settings).map((name, index) => `set_config('${name}', $${index + 1}, true)`);
  await tx.query(`select ${calls.join(', ')}`, Object.values(settings));
}

/** Runs `work` with exact text in a savepoint of the user's transaction, and then puts the user's settings back. */
export async function borrowingSettings<T>(tx: SqlConnection, work: () => Promise<T>): Promise<T> {
  if (tx.dialect !== 'postgres') return work();
  const list = Object.keys(POSTGRES_SETTINGS).map((name) => `current_setting('${name}') as "${name}"`);
  const [before] = (await tx.query(`select ${list.join(', ')}`)).rows;
  await useExactText(tx);
  const result = await work();
  await useExactText(tx, before);
  return result;
}

/** The first word of a statement. MySQL and MariaDB take settings for one statement, each in a comment that the other skips. */
export function verb(dialect: ServerDialect, word: string, more: readonly string[] = []): string {
  if (dialect === 'postgres') return word;
  const settings = [...MYSQL_SETTINGS, ...more];
  return `/*M! SET STATEMENT ${settings.join(', ')} FOR */ ${word} /*+ ${settings.map((one) => `SET_VAR(${one})`).join(' ')} */`;
}

/** Appends a value to `values`, and returns SQL that compares exactly with `column`. */
export function bind(table: Table, column: Column, value: unknown, values: unknown[]): string {
  values.push(toParameter(column, value, table.label));
  return table.dialect === 'postgres' ? `$${values.length}::text::${column.type}` : mysqlParameter(column);
}

/** SQL for a parameter that compares as the column's own values do. MySQL would compare a bare one as a text or a double. */
export function mysqlParameter({ kind, type }: Column): string {
  if (kind === 'bits') return 'cast(conv(hex(?), 16, 10) as unsigned)';
  if (kind === 'float4') return 'cast(? as float)';
  // MySQL 8 misreads some texts when the parameter itself is cast to a time.
  if (kind === 'time') return 'cast(concat(?) as time(6))';
  if (type.startsWith('year')) return 'cast(? as signed)';
  if (/^(?:char|enum)\(/.test(type)) return 'rtrim(?)';
  if (kind === 'integer' && type.startsWith('bigint')) return 'cast(? as decimal(65))';
  return kind === 'decimal' ? `cast(? as decimal(65, ${/,(\d+)/.exec(type)?.[1] ?? 0}))` : '?';
}

/** Rows of values for a statement. */
interface Rows {
  readonly columns: readonly Column[];
  readonly rows: readonly (readonly unknown[])[];
  /** The SQL of one row, with a parameter for each column, and the text between two rows. */
  readonly forMysql?: { readonly row: string; readonly separator: string };
}

/**
 * Runs a statement over rows of values. `statement` gets SQL for them: in PostgreSQL a query with the columns `c0`, `c1`, …, and
 * in MySQL by default a list of tuples.
 */
export async function overRows(
  tx: SqlConnection,
  table: Table,
  { columns, rows, forMysql }: Rows,
  statement: (rows: string) => string,
): Promise<{ rows: SqlRow[]; rowCount: number }> {
  const result = { rows: [] as SqlRow[], rowCount: 0 };
  const run = async (sql: string, values: unknown[]): Promise<void> => {
    const { rows: found, rowCount } = await tx.query(statement(sql), values);
    for (const row of found) result.rows.push(row);
    result.rowCount += rowCount;
  };
  if (table.dialect === 'postgres') {
    // The subquery keeps the planner from parsing each array once more.
    const list = columns.map(
      ({ type }, index) => `unnest((select $${index + 1}::text)::text[])::${type} as c${index}`,
    );
    if (rows.length > 0)
      await run(
        `select ${list.join(', ')}`,
        columns.map((column, index) => arrayOf(table, column, rows, index)),
      );
    return result;
  }
  const tuples = rows.map((row) =>
    columns.map((column, index) => toParameter(column, row[index], table.label)),
  );
  const { row, separator } = forMysql ?? { row: columns.map(() => '?').join(', '), separator: ', ' };
  for (let from = 0; from < tuples.length;) {
    const part = tuples.slice(from, (from += partSize(tuples, from)));
    await run(part.map(() => `(${row})`).join(separator), part.flat());
  }
  return result;
}

/** The values of one column as an array of texts, which PostgreSQL reads much faster than JSON. */
function arrayOf(table: Table, column: Column, rows: readonly (readonly unknown[])[], index: number): string {
  const elements = rows.map((row) => {
    const text = toParameter(column, row[index], table.label) as string | null;
    if (text === null) return 'NULL';
    if (!SPECIAL.test(text)) return `"${text}"`;
    checkWholeCharacters(table, column, text);
    return `"${text.replace(/["\\]/g, '\\$&')}"`;
  });
  return `{${elements.join()}}`;
}

/** Refuses half of a surrogate pair, which UTF-8 would replace in silence. */
export function checkWholeCharacters(table: Table, column: Column, text: string): void {
  if (!text.isWellFormed())
    throw new OutboxError(
      'VALUE_DOES_NOT_FIT',
      `column ${column.name} of ${table.path} cannot hold ${describeValue(text)}; remove its half of a surrogate pair`,
    );
}

/** Parts are powers of two, so that the client prepares few statements. */
function partSize(tuples: readonly (readonly unknown[])[], from: number): number {
  let [count, bytes, parameters] = [0, 0, 0];
  for (const tuple of tuples.slice(from, from + MYSQL_MAX_ROWS)) {
    for (const value of tuple) bytes += (value as { readonly length?: number } | null)?.length ?? 0;
    parameters += tuple.length;
    if (count > 0 && (bytes > MYSQL_MAX_BYTES || parameters > MYSQL_MAX_PARAMETERS)) break;
    count++;
  }
  return 2 ** Math.floor(Math.log2(count));
}

/** The quoted names of columns. */
export function listOf(columns: readonly Column[]): string {
  return columns.map(({ quoted }) => quoted).join(', ');
}
