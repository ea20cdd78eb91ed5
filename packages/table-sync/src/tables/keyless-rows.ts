/**
 * Deletes rows of a table without a key, by all of their values. Each value is compared exactly, because `=` takes `1.0` for
 * `1.00` and may ignore case. It is also compared with `=`, so that the server can use an index.
 */
import type { SqlConnection, SqlRow } from '@quorate/sql';
import { type Column, textSql } from './columns.js';
import { mysqlParameter, overRows } from './statements.js';
import type { Table } from './table.js';

/** Rows that have values in the same columns, and nulls in the same others. */
interface Group {
  readonly columns: readonly Column[];
  readonly nulls: readonly Column[];
  readonly rows: unknown[][];
}

/** These kinds include types that have no `=`. */
const MAY_LACK_EQUALITY = ['json', 'array', 'other'];
const NUMBER: Column = {
  name: 'number',
  quoted: 'number',
  dialect: 'postgres',
  kind: 'integer',
  type: 'integer',
  scale: undefined,
  length: undefined,
  generated: false,
  isIdentity: false,
};

/** Deletes one row for each of `keys`, which are rows as JSON. Resolves with the number of rows that it found. */
export async function deleteByValues(
  tx: SqlConnection,
  table: Table,
  keys: readonly string[],
): Promise<number> {
  const groups = new Map<string, Group>();
  for (const key of keys) {
    const row = JSON.parse(key) as SqlRow;
    const columns = table.writable.filter(({ name }) => (row[name] ?? null) !== null);
    const nulls = table.writable.filter(({ name }) => row[name] === null);
    const shape = [columns, nulls].map((some) => some.map(({ quoted }) => quoted).join()).join(' ');
    const group = groups.get(shape) ?? { columns, nulls, rows: [] };
    group.rows.push(columns.map(({ name }) => row[name]));
    groups.set(shape, group);
  }
  let count = 0;
  for (const group of groups.values())
    count += await (table.dialect === 'postgres' ? deleteInPostgres : deleteInMysql)(tx, table, group);
  return count;
}

/** A join, so that a table without an index is scanned once for all rows, and only until enough are found. */
async function deleteInPostgres(
  tx: SqlConnection,
  table: Table,
  { columns, nulls, rows }: Group,
): Promise<number> {
  const conditions = columns.flatMap(({ name, kind, quoted, scale, type }, index) => {
    const value = `v.c${index + 2}`;
    const [equal, exact] = [
      `t.${quoted}::${type} = ${value}`,
      `t.${quoted}::text collate "C" = ${value}::text`,
    ];
    if (kind === 'decimal' && scale !== undefined) return [equal];
    return MAY_LACK_EQUALITY.includes(kind) && !table.layout.indexed.includes(name)
      ? [exact]
      : [equal, exact];
  });
  // A composite value whose fields are all null passes the first test.
  for (const { quoted } of nulls) conditions.push(`t.${quoted} is null and t.${quoted}::text is null`);

  const distinct = new Map<string, { readonly row: unknown[]; left: number }>();
  for (const row of rows) {
    const text = JSON.stringify(row);
    distinct.set(text, { row, left: (distinct.get(text)?.left ?? 0) + 1 });
  }
  let [wanted, count] = [[...distinct.values()], 0];
  // Duplicates that stay may use up the limit. The other rows then need a further statement.
  while (wanted.length > 0) {
    const { rows: deleted } = await overRows(
      tx,
      table,
      { columns: [NUMBER, NUMBER, ...columns], rows: wanted.map(({ row, left }, at) => [at, left, ...row]) },
      (values) => `delete from ${table.scope} as d using (
          select *, row_number() over (partition by c0) as sync_number from (
            select t.tableoid as sync_table, t.ctid as sync_row, v.c0, v.c1 from ${table.scope} as t, (${values}) as v
            where ${conditions.join(' and ')} limit (select sum(n) from unnest($2::text::int[]) as n)) as matches
        ) as m where m.sync_number <= m.c1 and d.tableoid = m.sync_table and d.ctid = m.sync_row returning m.c0`,
    );
    if (deleted.length === 0) break;
    for (const { c0 } of deleted) {
      const found = wanted[Number(c0)];
      if (found !== undefined) found.left--;
    }
    count += deleted.length;
    wanted = wanted.filter(({ left }) => left > 0);
  }
  return count;
}

/** MySQL cannot tell duplicates apart, so only rows with a unique value share a statement. */
async function deleteInMysql(
  tx: SqlConnection,
  table: Table,
  { columns, nulls, rows }: Group,
): Promise<number> {
  const tests = columns.flatMap((column, at) => mysqlTests(column).map((sql) => ({ column, at, sql })));
  const condition = [...tests.map(({ sql }) => sql), ...nulls.map(({ quoted }) => `${quoted} <=> null`)].join(
    ' and ',
  );
  const isUnique = table.layout.uniqueKeys.some((key) =>
    key.every((name) => columns.some((column) => column.name === name)),
  );
  const values = rows.map((row) => tests.map(({ at }) => row[at]));
  let count = 0;
  for (const part of isUnique ? [values] : values.map((row) => [row])) {
    const { rowCount } = await overRows(
      tx,
      table,
      {
        columns: tests.map(({ column }) => column),
        rows: part,
        forMysql: { row: condition, separator: ' or ' },
      },
      (where) => `${table.verb('delete')} from ${table.scope} where ${where}${isUnique ? '' : ' limit 1'}`,
    );
    count += rowCount;
  }
  return count;
}

/** The conditions for one value, each with one parameter. */
function mysqlTests(column: Column): string[] {
  const equal = `${column.quoted} = ${mysqlParameter(column)}`;
  // Even the binary collation ignores spaces at the end. Only the other types of text drop them.
  if (/^(?:varchar|\w*text)\b/.test(column.type))
    return [equal, `cast(${textSql(column)} as binary) = cast(convert(? using utf8mb4) as binary)`];
  return column.kind === 'text' ? [equal, `${textSql(column)} collate utf8mb4_bin = ?`] : [equal];
}
