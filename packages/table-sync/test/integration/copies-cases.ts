// Pairs of column types for `copies-values.test.ts`. `a | b` is `a` in PostgreSQL and `b` in MySQL, and `-` leaves that server out.
import type { Member, Server } from './copies-support.js';

/** The source's type, a literal, the copy's type, and the text that the copy must have. Bytes are in hex, and bits of MySQL a number. */
export type Pair = readonly [type: string, literal: string, copyType: string, text?: string];

const UUID = 'f47ac10b-58cc-4372-a567-0e02b2c3d479';
const MOMENT = '2024-01-02 03:04:05';
const hex = (text: string) => Buffer.from(text).toString('hex');

/** The value fits, perhaps in another spelling. */
export const FITTING: readonly Pair[] = [
  // The types that the manual pairs.
  ['bigint', '9007199254740993', 'bigint', '9007199254740993'],
  [
    'numeric(20) | bigint unsigned',
    '18446744073709551615',
    'numeric(20) | bigint unsigned',
    '18446744073709551615',
  ],
  ['decimal(30,10)', '12345678901234567890.0123456789', 'decimal(30,10)', '12345678901234567890.0123456789'],
  ['real | float', '0.5', 'real | float', '0.5'],
  ['float8 | double', '0.30000000000000004', 'float8 | double', '0.30000000000000004'],
  ['boolean', 'true', 'boolean', 'true | 1'],
  ['bit(8)', `b'00000101'`, 'bit(8)', '00000101 | 5'],
  ['bytea | blob', `'\\x005cff' | x'005cff'`, 'bytea | blob', '005cff'],
  ['text', `'01067 \\ 😀 '`, 'text', '01067 \\ 😀 '],
  ['uuid | char(36)', `'${UUID}'`, 'uuid | char(36)', UUID],
  [
    'timestamptz | timestamp(6) null',
    `'${MOMENT}.000001+00' | '${MOMENT}.000001'`,
    'timestamptz | datetime(6)',
    `${MOMENT}.000001+00 | ${MOMENT}.000001`,
  ],
  ['date', `'2024-02-29'`, 'date', '2024-02-29'],
  ['time(6)', `'23:59:59.999999'`, 'time(6)', '23:59:59.999999'],
  [
    'json | longtext',
    `'[12345678901234567890.123456789]'`,
    'jsonb | longtext',
    '[12345678901234567890.123456789]',
  ],
  ['int[] | -', `'{1,NULL}'`, 'int[] | text', '{1,NULL}'],
  ['text[] | -', `'{7,NULL}'`, 'int[] | -', '{7,NULL}'],
  ['numeric[] | -', `'{1.5}'`, 'numeric(5,2)[] | -', '{1.50}'],
  // Numbers.
  ['int', '-7', 'bigint', '-7'],
  ['bigint', '32767', 'smallint', '32767'],
  ['int', '7', 'decimal(5,2)', '7.00'],
  ['decimal(6,3)', '1.5', 'decimal(5,2)', '1.50'],
  ['decimal(5,2)', '1.5', 'float8 | double', '1.5'],
  ['float8 | double', '1.25', 'decimal(5,2)', '1.25'],
  ['int', '80331', 'text', '80331'],
  ['varchar(9)', `'80331'`, 'int', '80331'],
  ['varchar(9)', `'0'`, 'int', '0'],
  ['char(9)', `'-12'`, 'bigint', '-12'],
  ['text', `'0.50'`, 'decimal(5,2)', '0.50'],
  ['text', `'2.5e-1'`, 'float8 | double', '0.25'],
  ['smallint | year', '2024', 'int | year', '2024'],
  // Truth and bits.
  ['smallint | tinyint(1)', '1', 'boolean', 'true | 1'],
  ['bit(1)', `b'1'`, 'boolean', 'true | 1'],
  ['bit(1)', `b'1'`, 'int', '1'],
  ['bit(8)', `b'00000001'`, 'int', '1'],
  ['bigint', '10', '- | bit(8)', '10'],
  ['text', `'true'`, 'boolean', 'true | 1'],
  ['text', `'false'`, '- | smallint', '0'],
  ['text', `'00000101'`, 'bit(8)', '00000101 | 5'],
  // Texts.
  ['varchar(40)', `'${UUID.toUpperCase()}'`, 'uuid | -', UUID],
  ['text', `'ab'`, 'char(4)', 'ab'],
  ['char(4)', `'ab'`, 'char(6)', 'ab'],
  ['varchar(4)', `'ab  '`, 'char(4) | -', 'ab'],
  ['text', `'sad'`, `mood | enum('glad', 'sad')`, 'sad'],
  ['int', '2', `- | enum('2', '1')`, '2'],
  ['text', `'Grüße'`, 'bytea | blob', hex('Grüße')],
  ['text', `'C:\\\\dir\\101'`, 'bytea | blob', hex('C:\\\\dir\\101')],
  ['text', `'\\x41FF'`, 'bytea | blob', '41ff'],
  ['text', `'\\x41ff'`, '- | binary(2)', '41ff'],
  ['json', `'{"a": 2, "b": 0.1}'`, 'jsonb | json', '{"a": 2, "b": 0.1}'],
  // Times.
  [
    'timestamp(3) | datetime(3)',
    `'${MOMENT}.678'`,
    'timestamptz(3) | timestamp(3) null',
    `${MOMENT}.678+00 | ${MOMENT}.678`,
  ],
  ['timestamptz | timestamp null', `'${MOMENT}+00' | '${MOMENT}'`, 'timestamp(0) | datetime', MOMENT],
  ['date', `'2024-01-02'`, 'timestamp | datetime', '2024-01-02 00:00:00'],
  ['timestamp | datetime', `'2024-01-02 00:00:00'`, 'date', '2024-01-02'],
  ['time', `'12:00:01'`, 'interval | time', '12:00:01'],
  ['text', `'2024-01-02T05:04:05+02:00'`, 'timestamptz | datetime', `${MOMENT}+00 | ${MOMENT}`],
  ['text', `'2024-01-02T00:00:00+02:00'`, 'date | -', '2024-01-02'],
  ['int', '20240102', 'date', '2024-01-02'],
];

/** The copy's server would accept the value, and store another. */
export const CHANGING: readonly Pair[] = [
  ['varchar(9)', `'01067'`, 'int'],
  ['text', `'+4930'`, 'decimal(20,2)'],
  ['text', `'007'`, 'float8 | double'],
  ['text', `'t'`, '- | int'],
  ['text[] | -', `'{7,01067}'`, 'int[] | -'],
  ['numeric[] | -', `'{1.005}'`, 'numeric(5,2)[] | -'],
  ['bit(8)', `b'00000101'`, 'int'],
  ['bit(3)', `b'101'`, 'decimal(5,0)'],
  ['bit(8)', `b'00000101'`, 'bytea | blob'],
  ['bigint', '10', 'bit(2) | -'],
  ['int', '24', '- | year'],
  ['int', '2', `- | enum('glad', 'sad')`],
  ['text', `'\\x414'`, 'bytea | blob'],
  ['text', `'\\x41'`, '- | binary(2)'],
  ['bytea | varbinary(9)', `'ab'`, '- | binary(4)'],
  ['text', `'ab '`, 'char(4)'],
  ['text', `'abc  '`, 'varchar(3)'],
  ['text', `'today'`, 'date | -'],
  ['text', `'2024-01-02T05:04:05+02:00'`, 'timestamp | -'],
  ['timestamp | datetime', `'${MOMENT}'`, 'time'],
  ['timestamp | datetime', `'${MOMENT}'`, 'date'],
  ['time', `'10:11:12'`, '- | datetime'],
  ['timestamp | datetime(6)', `'${MOMENT}.5'`, 'timestamp(0) | datetime'],
  ['decimal(6,3)', '1.005', 'decimal(5,2)'],
  ['float8 | double', '0.30000000000000004', 'real | float'],
];

/** The copy's server refuses the value. */
export const UNFIT: readonly Pair[] = [
  ['text', `'abcd'`, 'varchar(3)'],
  ['int', '70000', 'smallint'],
  ['bigint', '10', '- | bit(2)'],
  ['decimal(9,2)', '1234.5', 'decimal(5,2)'],
  ['text', `'other'`, `mood | enum('glad', 'sad')`],
  ['smallint | tinyint(1)', '5', 'boolean | -'],
  ['float8 | -', `'NaN'`, '- | double'],
  ['- | datetime', `'0000-00-00 00:00:00'`, 'timestamp | -'],
  ['- | text', `concat('a', char(0 using utf8mb4))`, 'text | -'],
];

/** The part of `a | b` for a server. */
export const on = (server: Server, both: string) =>
  both.split(' | ').at(server === 'postgres' ? 0 : -1) ?? '';

/** The pairs that the servers of a member have, in their own words. */
export function pairsOf({ from, to }: Pick<Member, 'from' | 'to'>, pairs: readonly Pair[]) {
  return pairs
    .map(([type, literal, copyType, text = '']) => ({
      type: on(from, type),
      literal: on(from, literal),
      copyType: on(to, copyType),
      text: on(to, text),
    }))
    .filter(({ type, copyType }) => type !== '-' && copyType !== '-');
}

/** SQL for the text of a column. */
export function textOf(server: Server, column: string, type: string): string {
  if (server === 'postgres') return type === 'bytea' ? `encode(${column}, 'hex')` : `${column}::text`;
  if (/blob|binary/.test(type)) return `lower(hex(${column}))`;
  return `concat(${column}${type.startsWith('bit') ? ' + 0' : ''})`;
}
