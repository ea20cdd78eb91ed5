/** The statements that create the copy of MySQL's tables, with types that keep every value. Pure. */
import { quoteIdentifier } from '@quorate/sql';

/** A column of MySQL or MariaDB. */
export interface MysqlColumn {
  readonly name: string;
  /** As `information_schema` spells it, but `json` also for MariaDB's checked text. */
  readonly type: string;
  /** Empty unless it holds text. */
  readonly collation: string;
  readonly isRequired: boolean;
  /** Its part in the primary key: its place there, and the length of its prefix, if the key has only that. */
  readonly inKey: { readonly place: number; readonly prefix: string | null } | undefined;
}

/** The server of the copy. */
export type CopyServer =
  | { readonly dialect: 'postgres' }
  | {
      readonly dialect: 'mysql';
      readonly isMariadb: boolean;
      /** Whether source and copy are both MySQL or both MariaDB. */
      readonly isLikeSource: boolean;
      /** Whether a required `timestamp` without a default sets itself at each update. */
      readonly stampsUpdates: boolean;
      /** The names that it has, among those of {@link collationsFor} and {@link OWN_TYPES}. */
      readonly known: ReadonlySet<string>;
    };

type MysqlCopy = Extract<CopyServer, { dialect: 'mysql' }>;

/** The first pattern that fits a type of MySQL gives that of PostgreSQL. All others become `text`. */
const POSTGRES_TYPES: readonly (readonly [RegExp, string])[] = [
  [/^bigint.* unsigned.*/, 'numeric(20, 0)'],
  [/^(?:bigint|int\b.* unsigned).*/, 'bigint'],
  [/^(?:int\b|mediumint|smallint.* unsigned).*/, 'integer'],
  [/^(?:smallint|tinyint|year).*/, 'smallint'],
  [/^decimal\((\d+),(\d+)\).*/, 'numeric($1, $2)'],
  [/^float.*/, 'real'],
  [/^double.*/, 'double precision'],
  [/^(bit\(\d+\)|date|json|uuid)$/, '$1'],
  [/^datetime.*/, 'timestamp'],
  [/^timestamp.*/, 'timestamptz'],
  // A time of MySQL may be negative, or longer than a day.
  [/^time.*/, 'interval'],
  [/^(?:\w*binary|\w*blob|geom\w+|\w*point|\w*linestring|\w*polygon|vector)\b.*/, 'bytea'],
];

/** The types that not every server of the family has, or that would round. */
const PORTABLE_TYPES: readonly (readonly [RegExp, string])[] = [
  [/^(float|double)\b.*/, '$1'],
  [/^year\(2\)$/, 'smallint'],
  [/^geomcollection$/, 'geometrycollection'],
  [/^vector\b.*/, 'longblob'],
];

/** The types of recent versions of MariaDB, each with its substitute. */
export const OWN_TYPES: ReadonlyMap<string, string> = new Map([
  ['uuid', 'char(36)'],
  ['inet4', 'varchar(15)'],
  ['inet6', 'varchar(45)'],
]);

const LABELLED = /^(?:enum|set)\(/;
/** MySQL keeps 30 digits after the point, and MariaDB 38. */
const FINE_DECIMAL = /^decimal\(\d+,3[1-8]\)/;

const charsetOf = (collation: string): string => collation.replace(/_.*/, '');

/** The type without a remark, such as MariaDB's `COMPRESSED`. */
const bare = (type: string): string => (LABELLED.test(type) ? type : type.replace(/ *\/\*.*/, ''));

function translated(type: string, rules: typeof POSTGRES_TYPES): string | undefined {
  const rule = rules.find(([pattern]) => pattern.test(type));
  return rule && type.replace(...rule);
}

/** The collations that a column can have in a copy, the best first. In a key, each tells apart all values that the source's does. */
export function collationsFor({ collation, inKey }: MysqlColumn, isLikeSource: boolean): string[] {
  if (collation === '') return [];
  const charset = charsetOf(collation);
  const countsSpaces = inKey !== undefined && /nopad|_0900_/.test(collation);
  return [
    // MariaDB takes these names for collations of another version of Unicode.
    ...(isLikeSource || !collation.includes('_0900_') ? [collation] : []),
    ...(countsSpaces ? [`${charset}_nopad_bin`] : [`${charset}_bin`]),
    'utf8mb4_nopad_bin',
    'utf8mb4_0900_bin',
  ];
}

/** Whether a column is a decimal with more digits after the point than the copy's server keeps. */
export const isTooFine = (copy: CopyServer, { type }: MysqlColumn): boolean =>
  copy.dialect === 'mysql' && !copy.isMariadb && FINE_DECIMAL.test(type);

function mysqlType(column: MysqlColumn, copy: MysqlCopy): string {
  const type = bare(column.type);
  // MySQL's own `json` would round long numbers, and MariaDB's refuses the depth that MySQL allows.
  if (type === 'json') return copy.isMariadb && copy.isLikeSource ? 'json' : 'longtext';
  if (isTooFine(copy, column)) return 'varchar(67)';
  if (!copy.known.has(type) && OWN_TYPES.has(type)) return OWN_TYPES.get(type) ?? type;
  if (column.collation === '') return translated(type, PORTABLE_TYPES) ?? type;

  const collation =
    collationsFor(column, copy.isLikeSource).find((one) => copy.known.has(one)) ?? 'utf8mb4_bin';
  // The catalog shows a question mark for each character of a label that needs four bytes.
  const hasLostLabels = LABELLED.test(type) && type.includes('?');
  const mayGrow = type.endsWith('text') && charsetOf(collation) !== charsetOf(column.collation);
  const wide = hasLostLabels && column.inKey !== undefined ? 'varchar(255)' : 'longtext';
  return `${hasLostLabels || mayGrow ? wide : type} collate ${quoteIdentifier('mysql', collation)}`;
}

/** The definition of a column in the copy. A generated or invisible column becomes a plain one, because the source sends its values. */
export function columnDefinition(copy: CopyServer, column: MysqlColumn): string {
  const { name, type, isRequired } = column;
  const start = quoteIdentifier(copy.dialect, name);
  if (copy.dialect === 'postgres')
    return `${start} ${translated(bare(type), POSTGRES_TYPES) ?? 'text'}${isRequired ? ' not null' : ''}`;
  const definition = `${start} ${mysqlType(column, copy)}`;
  if (!copy.stampsUpdates || !type.startsWith('timestamp'))
    return definition + (isRequired ? ' not null' : '');
  return `${definition} ${isRequired ? `not null default '2000-01-01 00:00:00'` : 'null'}`;
}

/** The copy of a table: its columns and its primary key. */
export function createTable(copy: CopyServer, path: string, columns: readonly MysqlColumn[]): string {
  const key = columns
    .flatMap(({ name, inKey }) => (inKey === undefined ? [] : { name, ...inKey }))
    .toSorted((a, b) => a.place - b.place)
    .map(
      ({ name, prefix }) =>
        quoteIdentifier(copy.dialect, name) +
        (prefix === null || copy.dialect === 'postgres' ? '' : `(${prefix})`),
    );
  const lines = [
    ...columns.map((column) => columnDefinition(copy, column)),
    `primary key (${key.join(', ')})`,
  ];
  const options = copy.dialect === 'mysql' ? ' engine InnoDB character set utf8mb4 collate utf8mb4_bin' : '';
  return `create table ${path} (\n  ${lines.join(',\n  ')}\n)${options}`;
}
