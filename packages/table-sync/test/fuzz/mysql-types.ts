// The column types that `mysql-schema.ts` draws from. A value is one text, which both servers can be made to print.
import type { Server } from './everyday-types.js';

export interface ValueType extends Record<Server, string> {
  /** MariaDB's type, if it is not MySQL's. */
  readonly mariadb?: string;
  readonly values: readonly string[];
  /** SQL for the text of a column, in which `#` stands for the column. */
  readonly text?: Partial<Record<Server, string>>;
  /** MySQL's literal of a value. Without it, the value is quoted. */
  readonly literal?: (value: string) => string;
  /** A value has other spellings, in case or trailing spaces, which the collation may take for the same. */
  readonly hasSpellings?: boolean;
  /** The source does not read this type from the log. */
  readonly isUnreadable?: boolean;
  /** The copy needs `zeroDatesAsNull` and `removeNul`. The text in MySQL is that of the cleaned value. */
  readonly needsCleaning?: boolean;
}

/** The odd values of a type, and plain ones up to 16. */
const filled = (odd: readonly string[], plain: (n: number) => string) => [
  ...odd,
  ...Array.from({ length: 16 - odd.length }, (_, n) => plain(n + 10)),
];

const number = (
  mysql: string,
  postgres: string,
  odd: string[],
  plain = (n: number) => String(n),
): ValueType => ({
  mysql,
  postgres,
  values: filled(odd, plain),
  text: { mysql: '# + 0' },
  literal: (value) => value,
});

const words = (mysql: string, ...odd: string[]): ValueType => ({
  mysql,
  postgres: 'text',
  values: filled(odd, (n) => `w${n}`),
  hasSpellings: true,
});

const bytes = (mysql: string, ...odd: string[]): ValueType => ({
  mysql,
  postgres: 'bytea',
  values: filled(odd, (n) => `${n}00${n}00`),
  text: { mysql: 'lower(hex(#))', postgres: `encode(#, 'hex')` },
  literal: (value) => `x'${value}'`,
});

const moments = (mysql: string, postgres: string, ...odd: string[]): ValueType => ({
  mysql,
  postgres,
  values: filled(odd, (n) => `2020-10-${n} 10:00:00.000000`),
  text: {
    mysql: `date_format(#, '%Y-%m-%d %H:%i:%s.%f')`,
    postgres: `to_char(#, 'YYYY-MM-DD HH24:MI:SS.US')`,
  },
});

const LABELS = filled(['b', 'a,c', `it's`, '2'], (n) => `label ${n}`);
const UUIDS = filled(
  ['6ccd780c-baba-1026-9564-5b8c65602400', '0192f0c1-2345-7abc-8def-000000000000'],
  (n) => `123e45${n}-e89b-42d3-a456-426614174000`,
);

export const INTEGER = number('int', 'int', ['-2147483648', '2147483647', '0', '-1']);

export const KEY_TYPES: readonly ValueType[] = [
  INTEGER,
  number('tinyint', 'int', ['-128', '127', '0']),
  number('smallint unsigned', 'int', ['65535', '32768']),
  number('mediumint', 'int', ['-8388608', '8388607', '-1']),
  number('mediumint unsigned', 'int', ['16777215', '0']),
  number('int(5) zerofill', 'int8', ['4294967295', '0']),
  number('bigint', 'int8', ['-9007199254740993', '9007199254740993', '9007199254740992']),
  number('bigint unsigned', 'numeric', ['18446744073709551615', '18446744073709551614']),
  number('decimal(10,0)', 'numeric', ['1000', '-10', '0', '9999999999']),
  number(
    'decimal(40,12)',
    'numeric(40,12)',
    [
      '-1234567890123456789012345678.000000000120',
      '-1234567890123456789012345678.000000000121',
      '0.000000000000',
    ],
    (n) => `${n}.500000000000`,
  ),
  number('year', 'int', ['0', '1901', '2155'], (n) => `20${n}`),
  {
    ...number('bit(10)', 'bit(10)', ['513', '0', '1023', '1']),
    text: { mysql: '# + 0', postgres: '#::int' },
  },
  bytes('binary(4)', '00000000', '01000000', 'ff202020', '5c27225c'),
  bytes('varbinary(300)', '', '01', '0100', '20', 'ff'),
  words('char(70)', '', '😀', 'é', ' a'),
  words('varchar(70)', '', 'a ', `é\\'"`, '["1"]', 'null', '007', '😀'),
  words('varchar(9)', 'abc', 'ß', '%', '_'),
  words('varchar(9) collate utf8mb4_bin', 'a', 'A', 'b '),
  words('varchar(9) collate utf8mb4_unicode_ci', 'ä', 'ss', 'b '),
  words('varchar(9) character set latin1', '€é', 'ä'),
  words('char(9) character set cp1251', 'жук', 'я'),
  { mysql: `enum(${LABELS.map(quoted).join()})`, postgres: 'text', values: LABELS },
  {
    mysql: `set('z','y','c','d','e','f','g','h','a')`,
    postgres: 'text',
    values: ['', 'z', 'y', 'c', 'd', 'e', 'f', 'g', 'h', 'a', 'z,a', 'z,y', 'y,c,a', 'h,a'],
  },
  { mysql: 'date', postgres: 'date', values: filled(['1000-01-01', '9999-12-31'], (n) => `2024-02-${n}`) },
  moments('datetime', 'timestamp', '2026-03-29 02:30:00.000000', '1000-01-01 00:00:00.000000'),
  moments('datetime(3)', 'timestamp', '2026-03-29 02:30:00.120000', '9999-12-31 23:59:59.999000'),
  moments('timestamp(6)', 'timestamptz', '2026-10-25 02:30:00.000001', '2038-01-01 00:00:00.000000'),
  {
    mysql: 'time',
    postgres: 'text',
    values: filled(['-01:00:00', '838:59:59', '00:00:00'], (n) => `${n}:00:01`),
  },
  {
    mysql: 'time(3)',
    postgres: 'text',
    values: filled(['-100:00:00.500', '-00:00:00.001'], (n) => `${n}:00:00.010`),
  },
  { mysql: 'char(36)', mariadb: 'uuid', postgres: 'uuid', values: UUIDS },
];

/** These are refused in a primary key, but a foreign key may refer to a unique column that has one. */
export const UNREADABLE_TYPES: readonly ValueType[] = [
  { ...number('double', 'float8', ['-0.25', '0'], (n) => `${n}.5`), isUnreadable: true },
  { ...words('varchar(9) character set gbk', '中文'), isUnreadable: true },
];

/** Values that a reader of the log steps over, and that some row images leave out. */
export const BODY_TYPES: readonly ValueType[] = [
  words('text', '', 'long '.repeat(60), `\\'"\t\n`),
  bytes('mediumblob', '', '00ff'.repeat(130)),
  { mysql: 'json', postgres: 'jsonb', values: filled(['{"a": [1, "b"]}', '[]'], (n) => `[${n}, 2]`) },
  // Types that an application chooses in PostgreSQL.
  { mysql: 'varchar(9)', postgres: 'int', values: filled(['0', '-7', '80331'], String) },
  { ...number('tinyint(1)', 'boolean', []), values: ['0', '1'], text: { postgres: '#::int' } },
  {
    mysql: 'longtext',
    postgres: 'bytea',
    values: filled(['', 'App\\Job\0*\0', 'C:\\101', 'é'], (n) => `w${n}`),
    text: { mysql: 'lower(hex(convert(# using utf8mb4)))', postgres: `encode(#, 'hex')` },
  },
  {
    ...words('text', '\0', 'a\0b\0', '\\0'),
    text: { mysql: `replace(convert(# using utf8mb4) collate utf8mb4_bin, char(0 using utf8mb4), '')` },
    needsCleaning: true,
  },
  {
    mysql: 'datetime',
    postgres: 'timestamp',
    values: filled(Array<string>(4).fill('0000-00-00 00:00:00'), (n) => `2020-10-${n} 10:00:00`),
    text: { mysql: `nullif(concat(#), '0000-00-00 00:00:00')` },
    needsCleaning: true,
  },
];

function quoted(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll(`'`, `''`).replaceAll('\n', '\\n').replaceAll('\0', '\\0')}'`;
}

export function literalOf(type: ValueType, value: string | null): string {
  return value === null ? 'null' : (type.literal ?? quoted)(value);
}
