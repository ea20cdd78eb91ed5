/**
 * Lists and objects in the filter of `withRowLock` and in the id of `updateWithVersion`. For an array or JSON column they are values like any other. For a column of
 * single values, a driver would compare their text, and lock nothing or the wrong row. So the column's type decides what they mean.
 */
import { InvalidOptionError } from '@quorate/runtime';
import { isDate, isPlainObject, isSet } from '@quorate/runtime/internal';
import { quoteIdentifier, type SqlConnection } from '@quorate/sql';
import { engineOf } from '@quorate/sql/internal';

/** The most values in the list of one column. Each is a parameter, and a statement can have 65,535. */
const MAX_LIST = 10_000;
/** The names that ORMs have for conditions. A text column may hold JSON, so there only objects with these names are refused. */
const OPERATOR =
  /^(\$\w+|in|nin|not|not_?in|eq|equals|ne|gte?|lte?|between|i?like|contains|startsWith|endsWith|any)$/i;

/** The condition that a column has one of these values. */
export class OneOf {
  constructor(readonly values: readonly unknown[]) {}
}

/** The condition that a JSON column of MySQL has this value. Without a cast, MySQL takes a parameter for a JSON string. */
export class JsonValue {
  constructor(readonly text: string) {}
}

/** A `document` column takes lists or objects, and so does the type `json` of MySQL. */
type ColumnKind = 'text' | 'scalar' | 'document' | 'mysql-json';

/** Whether a value of a filter is a list or an object that does not say how it is written. */
export function isCompound(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || isDate(value) || ArrayBuffer.isView(value)) return false;
  if ('toPostgres' in value || 'toSqlString' in value || 'toJSON' in value) return false;
  // The wrappers by which `postgres` and `mysql2` give a parameter its type.
  if (!isPlainObject(value) && 'type' in value && Object.hasOwn(value, 'value')) return false;
  const { toString } = value as { readonly toString?: unknown };
  return Array.isArray(value) || isPlainObject(value) || !toString || toString === Object.prototype.toString;
}

/**
 * The condition for a compound value: a {@link OneOf}, or one value if the column can hold it. Costs one statement.
 * @throws InvalidOptionError for an object that the column cannot hold
 */
export async function conditionOf(
  connection: SqlConnection,
  from: string,
  column: string,
  value: object,
): Promise<unknown> {
  const isPostgres = connection.dialect === 'postgres';
  const kind = await kindOf(connection, from, column);
  if (kind === 'document') return value;
  if (kind === 'mysql-json') return asJson(value);
  const name = `where.${column}`;
  if (Array.isArray(value)) {
    if (kind === 'scalar') return oneOf(name, value);
    // A text column may also hold the list itself, as the driver has written it.
    const listed = value.some(isCompound) ? [] : oneOf(name, value).values;
    return new OneOf([...listed, isPostgres ? value : JSON.stringify(value, bigintAsText)]);
  }
  if (isInList(value)) return oneOf(name, [...value.in]);
  if (isSet(value)) return oneOf(name, [...value]);
  if (kind === 'text' && isDocument(value)) return value;
  throw new InvalidOptionError(name, value, 'a value of this column, or { in: [...] } for several');
}

/** A compound value as one value of the column, or undefined if it is a condition for several rows. Costs one or two statements. */
export async function singleValueOf(
  connection: SqlConnection,
  from: string,
  column: string,
  value: object,
): Promise<object | undefined> {
  const kind = await kindOf(connection, from, column);
  if (kind === 'document') return value;
  if (kind === 'mysql-json') return asJson(value);
  if (kind === 'scalar') return undefined;
  if (!Array.isArray(value)) return isDocument(value) ? value : undefined;
  // Only the rows can tell a list of ids from a list that is stored as text.
  const { dialect } = connection;
  const condition = `${quoteIdentifier(dialect, column)} = ${dialect === 'postgres' ? '$1' : '?'}`;
  const { rows } = await connection.query(`select 1 from ${from} where ${condition} limit 1`, [value]);
  return rows.length > 0 ? value : undefined;
}

/** Whether this is `{ in: [...] }`. */
export function isInList(value: object): value is { readonly in: Iterable<unknown> } {
  const list: unknown = Reflect.get(value, 'in');
  return Object.keys(value).length === 1 && (Array.isArray(list) || isSet(list));
}

function oneOf(name: string, values: readonly unknown[]): OneOf {
  if (values.length > MAX_LIST)
    throw new InvalidOptionError(`${name}.length`, values.length, `at most ${String(MAX_LIST)}`);
  for (const [at, value] of values.entries())
    if (value === undefined || isCompound(value))
      throw new InvalidOptionError(`${name}[${String(at)}]`, value, 'a value of this column, or null');
  return new OneOf(values);
}

/** JSON would make `{}` of a Set or a Map, and so find a row that was not meant. */
function asJson(value: object): object {
  const isData = Array.isArray(value) || isPlainObject(value);
  return isData ? new JsonValue(JSON.stringify(value, bigintAsText)) : value;
}

function bigintAsText(_key: string, value: unknown): unknown {
  return typeof value === 'bigint' ? String(value) : value;
}

/** Whether this is data, and no condition of an ORM. Those of TypeORM are instances, and those of Sequelize have symbols. */
function isDocument(value: object): boolean {
  const names = Object.keys(value);
  const isCondition = names.length > 0 && names.every((name) => OPERATOR.test(name));
  return isPlainObject(value) && !isCondition && Object.getOwnPropertySymbols(value).length === 0;
}

function kindOf(connection: SqlConnection, from: string, column: string): Promise<ColumnKind> {
  return (connection.dialect === 'postgres' ? kindInPostgres : kindInMysql)(connection, from, column);
}

async function kindInPostgres(connection: SqlConnection, from: string, column: string): Promise<ColumnKind> {
  // `coalesce` resolves a domain to its base type.
  const type = `pg_typeof(coalesce((select ${quoteIdentifier('postgres', column)} from ${from} limit 0), null))`;
  // The categories are those of booleans, dates, enums, network addresses, numbers and intervals.
  const { rows } = await connection.query<{ readonly kind: ColumnKind }>(
    `select case when typcategory = 'S' then 'text'
       when typcategory in ('B', 'D', 'E', 'I', 'N', 'T') or typname in ('uuid', 'bytea') then 'scalar'
       else 'document' end as kind
     from pg_catalog.pg_type where oid = ${type}::oid`,
  );
  return rows[0]?.kind ?? 'document';
}

async function kindInMysql(connection: SqlConnection, from: string, column: string): Promise<ColumnKind> {
  // Unlike `information_schema`, this also finds temporary tables. A client may rename the fields, so they are read by position.
  const { rows } = await connection.query(`show columns from ${from}`);
  const described = rows.map((row) => Object.values(row).slice(0, 2).map(textOf));
  const [, type] = described.find(([name]) => name === column.toLowerCase()) ?? [];
  // The server reports an unknown column.
  if (type === undefined) return 'document';
  if (type === 'json') return 'mysql-json';
  // In MariaDB, JSON is another name for `longtext`.
  if (type.startsWith('longtext') && (await engineOf(connection)).name === 'MariaDB') return 'document';
  return /^(\w*char|\w*text|\w*blob)\b/.test(type) ? 'text' : 'scalar';
}

/** MySQL describes a type as a blob, which some clients return as bytes. */
function textOf(field: unknown): string {
  return (
    ArrayBuffer.isView(field) ? Buffer.from(field as Uint8Array).toString() : String(field)
  ).toLowerCase();
}
