/** Hashes of rows, and sums of them over ranges of hashed keys. Both servers compute them alike. */
import type { ServerDialect, SqlConnection, SqlRow } from '@quorate/sql';
import { type Column, comparableSql } from './columns.js';
import { verb } from './statements.js';
import { selectPage } from './table-pages.js';
import { keyOf, keySql, overKeys } from './table-rows.js';
import type { Table } from './table.js';

/** The keys whose hash begins with one of `ranges`, which have `bits` bits each. */
export interface Ranges {
  readonly bits: number;
  readonly ranges: readonly number[];
}

/** The rows of a range. */
export interface Digest {
  readonly count: number;
  readonly sum: string;
}

export const KEY_BITS = 32;
/** The one range that holds every key. */
export const ALL_KEYS: Ranges = { bits: 0, ranges: [0] };

const hashSql = ({ dialect }: Table, columns: readonly Column[], bits: number): string =>
  hashOfTexts(dialect, columns.map(comparableSql), bits);

/** SQL for the first bits of SHA-256 over some texts, as an integer. */
export function hashOfTexts(dialect: ServerDialect, texts: readonly string[], bits = 60): string {
  if (texts.length === 0) return '0';
  if (dialect === 'postgres') {
    const text = texts.map((one) => `coalesce('+' || ${one}, '-')`).join(' || chr(31) || ');
    return `('x' || left(encode(sha256(convert_to(${text}, 'UTF8')), 'hex'), ${bits / 4}))::bit(${bits})::bigint`;
  }
  return mysqlHash(
    texts.map((one) => `coalesce(concat('+', ${one}), '-')`),
    bits,
  );
}

const mysqlHash = (parts: readonly string[], bits: number): string =>
  `cast(conv(left(sha2(concat_ws(char(31 using utf8mb4), ${parts.join(', ')}), 256), ${bits / 4}), 16, 10) as unsigned)`;

const rangeSql = (table: Table, bits: number): string =>
  `(${hashSql(table, table.key, KEY_BITS)} >> ${KEY_BITS - bits})`;

const mayBeLong = ({ kind, type }: Column): boolean =>
  kind === 'bytes' || /^(?:\w*text|\w*blob|json)\b/.test(type);

/**
 * MySQL answers null for a text that is longer than `max_allowed_packet`, be it that of a column or of the row. Such a row gets a
 * random hash, and is then compared by its values.
 */
function rowSql(table: Table, columns: readonly Column[]): string {
  const all = [...table.key, ...columns];
  if (table.dialect === 'postgres' || !columns.some(mayBeLong)) return hashSql(table, all, 60);
  const parts = all.map(
    (column) =>
      `coalesce(concat('+', ${comparableSql(column)}), if(${column.quoted} is null, '-', concat(rand())))`,
  );
  return `coalesce(${mysqlHash(parts, 60)}, cast(rand() * 1e18 as unsigned))`;
}

function fromSql(table: Table, { bits, ranges }: Ranges): string {
  const list = ranges.map(Number).join() || 'null';
  return `from ${table.scope}${bits === 0 ? '' : ` where ${rangeSql(table, bits)} in (${list})`}`;
}

/** The digests of the ranges of `bits` bits that lie `within` larger ones. Scans the table. */
export async function readDigests(
  db: SqlConnection,
  table: Table,
  columns: readonly Column[],
  within: Ranges,
  bits: number,
): Promise<Map<number, Digest>> {
  const { rows } = await db.query(
    `${verb(table.dialect, 'select')} ${rangeSql(table, bits)} as part, count(*) as size,
     concat(sum(${rowSql(table, columns)})) as total ${fromSql(table, within)} group by 1`,
  );
  return new Map(
    rows.map(({ part, size, total }) => [Number(part), { count: Number(size), sum: String(total) }]),
  );
}

/** The hash of every row in some ranges, or with `shown` the text of that column. Scans the table. */
export async function readHashes(
  db: SqlConnection,
  table: Table,
  columns: readonly Column[],
  within: Ranges,
  shown?: Column,
): Promise<Map<string, string>> {
  const value = shown === undefined ? `concat(${rowSql(table, columns)})` : comparableSql(shown);
  const { rows } = await db.query(
    `${verb(table.dialect, 'select')} ${keySql(table)}, ${value} as sync_hash ${fromSql(table, within)}`,
  );
  return byKey(table, rows);
}

/** The hashes of the rows with some keys, or of one page of rows in their order. Uses the key's index. */
export async function seekHashes(
  db: SqlConnection,
  table: Table,
  columns: readonly Column[],
  wanted:
    { readonly keys: readonly string[] } | { readonly afterKey: string | undefined; readonly limit: number },
): Promise<Map<string, string>> {
  const list = `${keySql(table)}, concat(${rowSql(table, columns)}) as sync_hash`;
  if ('limit' in wanted) return byKey(table, await selectPage(db, table, { ...wanted, select: () => list }));
  const select = `${verb(table.dialect, 'select')} ${list} from ${table.scope}`;
  return byKey(table, (await overKeys(db, table, wanted.keys, (where) => `${select} where ${where}`)).rows);
}

const byKey = (table: Table, rows: readonly SqlRow[]): Map<string, string> =>
  new Map(rows.map((row) => [keyOf(table, row), String(row['sync_hash'])]));
