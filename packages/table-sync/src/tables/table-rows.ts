/** Reads and writes the rows of a table as changes. The connection must have the settings of `useExactText`. */
import { isBytes, isDate } from '@quorate/runtime/internal';
import type { SqlConnection, SqlRow } from '@quorate/sql';
import { type Column, comparableSql, textSql, toParameter } from './columns.js';
import type { Change } from '../contract.js';
import { carried, carriedJson } from '../core/exact-values.js';
import { OutboxError } from '../errors.js';
import { bind, listOf, mysqlParameter, overRows, verb } from './statements.js';
import { joinKey, type Table } from './table.js';
import { versionOf } from '../core/version.js';

type Changes = readonly Change<SqlRow>[];

/** These are read as text alone. The others are also read as the driver parses them. */
const FROM_TEXT = ['text', 'json', 'bytes'];

/** SQL for the texts of the key, which {@link keyOf} reads. */
export function keySql({ key }: Table): string {
  return key.map((column, index) => `${comparableSql(column)} as sync_k${index}`).join(', ');
}

/** The key of a row that was selected with {@link keySql}. */
export function keyOf({ key }: Table, found: SqlRow): string {
  return joinKey(key.map((_, index) => found[`sync_k${index}`]));
}

/** SQL for the key and the values, which {@link toChange} reads. */
export function rowSql(table: Table): string {
  const values = table.columns.flatMap((column, index) => [
    `${textSql(column)} as sync_t${index}`,
    ...(FROM_TEXT.includes(column.kind) ? [] : [`${column.quoted} as sync_v${index}`]),
    ...(column.kind === 'bytes' && column.dialect === 'mysql'
      ? [`${largeBytesSql(column)} as sync_b${index}`]
      : []),
  ]);
  return `${keySql(table)}, ${values.join(', ')}`;
}

/** SQL for bytes that may have no text: MySQL answers null for a text that is longer than `max_allowed_packet`. */
function largeBytesSql({ quoted, type }: Column): string {
  const bytes = /^\w*(?:binary|blob)/.test(type) ? quoted : `cast(${quoted} as binary)`;
  return `if(2 * octet_length(${quoted}) + 2 >= @@max_allowed_packet, ${bytes}, null)`;
}

function largeBytesOf({ path }: Table, { name }: Column, found: unknown): Buffer | null {
  if (found === null || found === undefined) return null;
  if (isBytes(found)) return Buffer.from(found);
  throw new OutboxError(
    'VALUE_DOES_NOT_FIT',
    `column ${name} of ${path} has a value that is too large to be read as text; raise max_allowed_packet, or let the driver return blobs as bytes`,
  );
}

/** The change for a row that was selected with {@link rowSql}. */
export function toChange(table: Table, found: SqlRow): Change<SqlRow> {
  const row: SqlRow = {};
  let version: Change<SqlRow>['version'];
  for (const [index, column] of table.columns.entries()) {
    const text = found[`sync_t${index}`] as string | null;
    if (column.name === table.version?.name) row[column.name] = version = versionOf(column.name, text);
    else if (text === null) row[column.name] = largeBytesOf(table, column, found[`sync_b${index}`]);
    else row[column.name] = valueOf(column, text, found[`sync_v${index}`]);
  }
  return { key: keyOf(table, found), version, row };
}

function valueOf({ kind, dialect }: Column, text: string, parsed: unknown): unknown {
  if (kind === 'text') return text;
  if (kind === 'json') return carriedJson(text);
  if (kind === 'bytes') return Buffer.from(text.slice(2), 'hex');
  // The driver took the UTC of this statement for the zone of the process.
  if (kind === 'instant' && dialect === 'mysql' && isDate(parsed))
    return carried(new Date(text.replace(' ', 'T').replace('+00', 'Z')), text);
  return carried(parsed, text, kind === 'float4' || kind === 'float8');
}

/** Runs a statement over the rows of some keys. `statement` gets a condition for which the server can use the key's index. */
export function overKeys(
  db: SqlConnection,
  table: Table,
  keys: readonly string[],
  statement: (where: string) => string,
): ReturnType<typeof overRows> {
  const { key: columns, dialect } = table;
  const rows = keys.map((key) => table.splitKey(key));
  if (dialect === 'mysql' && (columns.length > 1 || columns[0]?.kind === 'time')) {
    // For `(a, b) in (…)`, MariaDB and MySQL often scan the table. MySQL 8 can miss times in a list.
    const row = columns.map((column) => `${column.quoted} = ${mysqlParameter(column)}`).join(' and ');
    return overRows(db, table, { columns, rows, forMysql: { row, separator: ' or ' } }, statement);
  }
  const forMysql = { row: columns.map(mysqlParameter).join(), separator: ', ' };
  return overRows(db, table, { columns, rows, forMysql }, (wanted) =>
    statement(`(${listOf(columns)}) in (${wanted})`),
  );
}

/** The present rows of some keys. */
export async function readRows(
  db: SqlConnection,
  table: Table,
  keys: readonly string[],
  lock: '' | 'for update' = '',
): Promise<Change<SqlRow>[]> {
  const select = `${verb(table.dialect, 'select')} ${rowSql(table)} from ${table.scope}`;
  const { rows } = await overKeys(
    db,
    table,
    keys,
    (where) => `${select} where ${where} order by ${listOf(table.key)} ${lock}`,
  );
  return rows.map((row) => toChange(table, row));
}

/** Deletes the rows of some keys, and resolves with their number. */
export async function deleteRows(tx: SqlConnection, table: Table, keys: readonly string[]): Promise<number> {
  const start = `${table.verb('delete')} from ${table.scope}`;
  return (await overKeys(tx, table, keys, (where) => `${start} where ${where}`)).rowCount;
}

/** Rows with the same columns. A column that a change lacks is not written. */
interface Group {
  readonly columns: readonly Column[];
  readonly rows: unknown[][];
  readonly keys: string[];
}

/** Groups rows by the columns that they have. */
export function groupsOf(table: Table, changes: Changes, writable = table.writable): Group[] {
  const places = writable.map(({ name }, index) => ({
    name,
    index,
    inKey: table.key.findIndex((column) => column.name === name),
    isVersion: name === table.version?.name,
  }));
  const groups = new Map<string, Group>();
  for (const { key, version, row = {} } of changes) {
    const parts = table.key.length === 0 ? [] : table.splitKey(key);
    let lacking = '';
    const values = places.map(({ name, index, inKey, isVersion }) => {
      const value = inKey >= 0 ? parts[inKey] : isVersion ? (version ?? row[name]) : row[name];
      if (value === undefined) lacking += `,${index},`;
      return value;
    });
    let group = groups.get(lacking);
    if (group === undefined) {
      group = { columns: writable.filter((_, index) => !lacking.includes(`,${index},`)), rows: [], keys: [] };
      groups.set(lacking, group);
    }
    group.rows.push(
      values.length === group.columns.length ? values : values.filter((value) => value !== undefined),
    );
    group.keys.push(key);
  }
  return [...groups.values()];
}

function insertSql(table: Table, columns: readonly Column[], rows: string): string {
  const source = table.dialect === 'postgres' ? 'overriding system value' : 'values';
  return `${table.verb('insert')} into ${table.path} (${listOf(columns)}) ${source} ${rows}`;
}

/** Inserts rows, and fails with a unique violation if one of them exists. */
export async function insertRows(tx: SqlConnection, table: Table, changes: Changes): Promise<void> {
  for (const group of groupsOf(table, changes))
    await overRows(tx, table, group, (rows) => insertSql(table, group.columns, rows));
}

/** Updates rows that are known to exist. Resolves with false if one did not. */
export async function updateRows(tx: SqlConnection, table: Table, changes: Changes): Promise<boolean> {
  let count = 0;
  // A generated key is never written, but finds the row.
  const generatedKey = table.dialect === 'postgres' ? table.key.filter(({ generated }) => generated) : [];
  for (const group of groupsOf(table, changes, [...generatedKey, ...table.writable])) {
    const { columns } = group;
    const isKey = ({ name }: Column): boolean => table.key.some((column) => column.name === name);
    const others = columns.filter((column) => !isKey(column));
    if (others.length === 0) count += (await readRows(tx, table, group.keys)).length;
    else if (table.dialect === 'postgres') count += await updateInPostgres(tx, table, group, others);
    else if (columns.length === table.layout.columns.filter(({ generated }) => !generated).length) {
      // For a missing row, `on duplicate key` could change another one that has one of its unique values.
      const found = await overKeys(
        tx,
        table,
        group.keys,
        (where) => `${verb('mysql', 'select')} 1 from ${table.path} where ${where} for update`,
      );
      if (found.rowCount < group.rows.length) return false;
      await overwriteGroup(tx, table, group);
      count += group.rows.length;
    } else count += await updateInMysql(tx, table, group, others);
  }
  return count === changes.length;
}

/** Updates rows of MySQL that are known to exist, and are locked. */
export async function overwriteRows(tx: SqlConnection, table: Table, changes: Changes): Promise<void> {
  for (const group of groupsOf(table, changes)) await overwriteGroup(tx, table, group);
}

async function overwriteGroup(tx: SqlConnection, table: Table, group: Group): Promise<void> {
  const overwrite = group.columns
    .filter(({ name }) => !table.key.some((column) => column.name === name))
    .map(({ quoted }) => `${quoted} = values(${quoted})`)
    .join(', ');
  const statement = (rows: string): string =>
    `${insertSql(table, group.columns, rows)} on duplicate key update ${overwrite}`;
  if (overwrite !== '') await overRows(tx, table, group, statement);
}

/** An identity is left out while it stays the same, because the server refuses to set it to any value. */
async function updateInPostgres(
  tx: SqlConnection,
  table: Table,
  group: Group,
  others: readonly Column[],
): Promise<number> {
  const equal = (column: Column): string => `${column.quoted} = v.c${group.columns.indexOf(column)}`;
  const allEqual = (columns: readonly Column[]): string =>
    columns.map((column) => `t.${equal(column)}`).join(' and ');
  const where = allEqual(group.columns.filter((column) => !others.includes(column)));
  const count = async (statement: (rows: string) => string): Promise<number> =>
    (await overRows(tx, table, group, statement)).rowCount;
  const found = (rows: string): string => `select from ${table.scope} as t, (${rows}) as v where ${where}`;

  const identities = others.filter(({ isIdentity }) => isIdentity);
  const identityChanges =
    identities.length > 0 && (await count((rows) => `${found(rows)} and not (${allEqual(identities)})`)) > 0;
  const set = others.filter(({ isIdentity }) => identityChanges || !isIdentity).map(equal);
  if (set.length === 0) return count(found);
  return count(
    (rows) => `update ${table.scope} as t set ${set.join(', ')} from (${rows}) as v where ${where}`,
  );
}

/** Updates some of the columns. An insert would need values for the others. */
async function updateInMysql(
  tx: SqlConnection,
  table: Table,
  { columns, rows, keys }: Group,
  others: readonly Column[],
): Promise<number> {
  for (const [index, row] of rows.entries()) {
    const values = others.map((column) => toParameter(column, row[columns.indexOf(column)], table.label));
    const set = others.map(({ quoted }) => `${quoted} = ?`).join(', ');
    await tx.query(
      `${table.verb('update')} ${table.path} set ${set} where ${keyIs(table, keys[index] ?? '', values)}`,
      values,
    );
  }
  return (await readRows(tx, table, keys)).length;
}

/** Gives a row another key, so that the target's foreign keys can follow it as the source's did. A generated key follows from `row`. */
export async function moveRow(
  tx: SqlConnection,
  table: Table,
  from: string,
  to: string,
  row: SqlRow,
): Promise<void> {
  const values: unknown[] = [];
  const parts = table.splitKey(to);
  const former = table.splitKey(from);
  // The server refuses to set an identity, even to the value that it has.
  const set = table.key.flatMap((column, index) =>
    column.generated || (column.isIdentity && parts[index] === former[index])
      ? []
      : [`${column.quoted} = ${bind(table, column, parts[index], values)}`],
  );
  if (table.key.some(({ generated }) => generated))
    for (const column of table.writable)
      if (
        row[column.name] !== undefined &&
        !column.isIdentity &&
        !table.key.some(({ name }) => name === column.name)
      )
        set.push(`${column.quoted} = ${bind(table, column, row[column.name], values)}`);
  await tx.query(
    `${table.verb('update')} ${table.scope} set ${set.join(', ')} where ${keyIs(table, from, values)}`,
    values,
  );
}

function keyIs(table: Table, key: string, values: unknown[]): string {
  const parts = table.splitKey(key);
  return table.key
    .map((column, index) => `${column.quoted} = ${bind(table, column, parts[index], values)}`)
    .join(' and ');
}
