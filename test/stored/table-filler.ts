// Makes rows for any of the toolkit's tables from its columns in the catalogue, for scripts/migration-blocking.mjs.
import type { SqlDatabase } from '@quorate/sql';

/** Values for columns whose constraints allow only a few. */
const FIXED: Readonly<Record<string, string>> = {
  'saga_instance.status': `'completed'`,
  'tx_barrier.op': `'run'`,
};

const BATCH_ROWS = 100_000;

export interface Table {
  readonly name: string;
  /** Whether it can have only one row. */
  readonly isSingleton: boolean;
  /** The columns that need a value, quoted, each with an expression of the row's number `n`. */
  readonly values: readonly (readonly [column: string, expression: string])[];
}

interface Column {
  readonly owner: string;
  readonly name: string;
  readonly type: string;
  readonly size: number | string | null;
}

const REQUIRED = `select table_name as owner, column_name as name, data_type as type, character_maximum_length as size
  from information_schema.columns where is_nullable = 'NO' and column_default is null and table_name <> 'quorate_migration'`;
const COLUMNS = {
  postgres: `${REQUIRED} and table_schema = current_schema() and is_identity = 'NO' order by ordinal_position`,
  mysql: `${REQUIRED} and table_schema = database() and extra = '' order by ordinal_position`,
};

/** The tables of a database. */
export async function tablesOf(db: SqlDatabase): Promise<Table[]> {
  const { rows } = await db.query<Column>(COLUMNS[db.dialect]);
  const quote = db.dialect === 'postgres' ? '"' : '`';
  return [...new Set(rows.map(({ owner }) => owner))].map((name) => {
    const columns = rows.filter(({ owner }) => owner === name);
    return {
      name,
      isSingleton: columns.some((column) => column.name === 'singleton'),
      values: columns.map((column) => [`${quote}${column.name}${quote}`, valueOf(db, column)]),
    };
  });
}

/** Texts rise with `n`, as ids do, so a child's id is that of its parent's row with the same number. Hashes are scattered. */
function valueOf({ dialect }: SqlDatabase, { owner, name, type, size }: Column): string {
  const fixed = FIXED[`${owner}.${name}`];
  if (fixed !== undefined) return fixed;
  if (name === 'hash') return dialect === 'postgres' ? 'md5(n::text)' : 'left(sha2(n, 256), 32)';
  if (/tinyint|smallint/.test(type)) return '0';
  if (/int|double|numeric|decimal/.test(type)) return 'n';
  if (type.includes('time')) return 'current_timestamp';
  if (type.includes('json')) return `'{}'`;
  if (type === 'boolean') return 'false';
  const text = `lpad(concat(n), ${String(Math.min(Number(size ?? 16), 16))}, '0')`;
  return type === 'bytea' ? `convert_to(${text}, 'UTF8')` : text;
}

/** Inserts the rows with the numbers from `first` to `last`. Their parents need not exist. */
function insert(db: SqlDatabase, { name, values }: Table, first: number, last: number): Promise<void> {
  const isPostgres = db.dialect === 'postgres';
  const digits = `(${Array.from({ length: 10 }, (_, digit) => `select ${String(digit)} as d`).join(' union all ')})`;
  const places = Array.from({ length: Math.ceil(Math.log10(last - first + 1)) }, (_, place) => place);
  const sum = [String(first), ...places.map((place) => `${String(10 ** place)} * p${String(place)}.d`)].join(
    ' + ',
  );
  const from = places.map((place) => `${digits} p${String(place)}`).join(', ') || 'dual';
  const numbers = isPostgres
    ? `generate_series(${String(first)}, ${String(last)}) n`
    : `(select ${sum} as n from ${from}) numbers where n <= ${String(last)} order by n`;
  return db.transaction(async (tx) => {
    await tx.query(
      isPostgres ? 'set local session_replication_role = replica' : 'set foreign_key_checks = 0',
    );
    await tx.query(
      `insert into ${name} (${values.map(([column]) => column).join(', ')})
      select ${values.map(([, expression]) => expression).join(', ')} from ${numbers}`,
    );
    if (!isPostgres) await tx.query('set foreign_key_checks = 1');
  });
}

/** Gives a table the rows with the numbers from 1 to `rows`. */
export async function fill(db: SqlDatabase, table: Table, rows: number): Promise<void> {
  for (let first = 1; first <= rows; first += BATCH_ROWS)
    await insert(db, table, first, Math.min(first + BATCH_ROWS - 1, rows));
}

/** A function that adds one more row to a table of `rows` rows, in a transaction. */
export function rowWriter(db: SqlDatabase, table: Table, rows: number): () => Promise<void> {
  let last = rows;
  return () => insert(db, table, ++last, last);
}
