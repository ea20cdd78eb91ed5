// The types of keys and watermarks that `everyday-plan.ts` draws from.
import { createHash } from 'node:crypto';

export type Server = 'postgres' | 'mysql';

/** A type as each server declares it. One that a server lacks is only drawn between two of the other. */
export interface ColumnType extends Partial<Record<Server, string>> {
  /** A literal for a number. */
  readonly value: (n: number, server: Server) => string;
}

const hex = (n: number) => createHash('sha256').update(String(n)).digest('hex');
const uuid = (n: number) => `'${hex(n).replace(/(.{8})(.{4})(.{3})(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5')}'`;
const moment = (ms: number) =>
  new Date(Date.UTC(2020, 0, 1) + ms).toISOString().slice(0, -1).replace('T', ' ');
const day = (n: number) => `'${moment(n * 86_400_000).slice(0, 10)}'`;
const oneOf =
  (...literals: string[]) =>
  (n: number) =>
    literals[n % literals.length] ?? '';
const word = (n: number) => `'${['a', 'B', 'ä', 'Z', '_', '1', '["'][n % 7]}${n}'`;
const MOODS = [`'sad'`, `'it''s ok'`, `'happy'`];

/** For PostgreSQL, before the tables. */
export const TYPE_DEFINITIONS = `create type mood as enum (${MOODS.join()})`;

/** These have a different value for each number. */
export const WIDE_TYPES: readonly ColumnType[] = [
  { postgres: 'int', mysql: 'int', value: (n) => String(n - 500) },
  { postgres: 'bigint', mysql: 'bigint', value: (n) => String(2n ** 62n + BigInt(n)) },
  { postgres: 'numeric(20)', mysql: 'bigint unsigned', value: (n) => String(2n ** 63n + BigInt(n - 500)) },
  {
    postgres: 'numeric(24,2)',
    mysql: 'decimal(24,2)',
    value: (n) => `1234567890123456${(n / 4).toFixed(2)}`,
  },
  { postgres: 'float8', mysql: 'double', value: (n) => `${n - 500}e-7` },
  {
    postgres: 'real',
    mysql: 'float',
    value: (n, server) => `cast(${n / 10} as ${server === 'mysql' ? 'float' : 'real'})`,
  },
  { postgres: 'text', mysql: 'varchar(40)', value: word },
  { postgres: 'text collate "und-x-icu"', mysql: 'varchar(40) character set latin1', value: word },
  { postgres: 'char(9)', mysql: 'char(9) character set latin1', value: word },
  { postgres: 'uuid', mysql: 'char(36)', value: uuid },
  {
    postgres: 'bytea',
    mysql: 'binary(16)',
    value: (n, server) => `${server === 'mysql' ? "x'" : "'\\x"}${hex(n).slice(0, 32)}'`,
  },
  { postgres: 'bit(16)', mysql: 'bit(16)', value: (n) => `b'${n.toString(2).padStart(16, '0')}'` },
  { postgres: 'date', mysql: 'date', value: day },
  { postgres: 'time', mysql: 'time(6)', value: (n) => `'${moment(n * 250).slice(11)}'` },
  { postgres: 'timestamp', mysql: 'datetime(6)', value: (n) => `'${moment(n * 250)}'` },
  { postgres: 'timestamptz', mysql: 'timestamp(6)', value: (n) => `'${moment(n * 250)}'` },
  { postgres: 'inet', value: (n) => `'10.0.${n >> 8}.${n % 256}'` },
  { postgres: 'interval', value: (n) => `'${n - 500} hours'` },
  { postgres: 'int[]', value: (n) => `'{${n % 11},${n}}'` },
  { postgres: 'jsonb', value: (n) => `'{"n": ${n}}'` },
  { mysql: 'time', value: (n) => `'${(n % 300) - 150}:${10 + Math.floor(n / 300)}:00'` },
];

/** These have few values, so they are only a part of a key. */
export const NARROW_TYPES: readonly ColumnType[] = [
  { postgres: 'smallint', mysql: 'smallint', value: oneOf('7') },
  { postgres: 'boolean', mysql: 'boolean', value: oneOf('true', 'false') },
  { postgres: 'mood', mysql: `enum(${MOODS.join()})`, value: oneOf(...MOODS) },
  { postgres: 'text', mysql: `set('z','m','a')`, value: oneOf(`''`, `'z'`, `'z,a'`, `'m'`, `'a'`) },
  { postgres: 'smallint', mysql: 'year', value: oneOf('1999', '2020') },
  { postgres: 'varchar(9)', mysql: 'varchar(9)', value: oneOf(`'b'`, `'C'`, `''`) },
];

const clock = (digits: number) => (n: number) => (n < 3 ? day(n) : `current_timestamp(${digits})`);

/** These rise with the number. Below 3 they lie in the past, and above it the timestamps come from the server's clock. */
export const MARK_TYPES: readonly ColumnType[] = [
  { postgres: 'timestamptz(0)', mysql: 'timestamp', value: clock(0) },
  { postgres: 'timestamp(0)', mysql: 'datetime', value: clock(0) },
  { postgres: 'timestamptz', mysql: 'timestamp(6)', value: clock(6) },
  { postgres: 'bigint', mysql: 'bigint', value: (n) => String(2n ** 62n + BigInt(n)) },
  { postgres: 'float8', mysql: 'double', value: (n) => String(n / 10) },
  { postgres: 'date', mysql: 'date', value: day },
  { postgres: 'text', mysql: 'varchar(20)', value: day },
];

/** A column that has another type in the copy. */
export interface Conversion {
  readonly source: string;
  readonly copy: Record<Server, string>;
  /** A literal that fits, for a number. Both servers take it for both types. */
  readonly value: (n: number) => string;
  /** A literal that the copy would store as another value. */
  readonly changing: string;
}

const both = (type: string) => ({ postgres: type, mysql: type });

export const CONVERSIONS: readonly Conversion[] = [
  { source: 'varchar(9)', copy: both('int'), value: (n) => `'${n - 500}'`, changing: `'01067'` },
  { source: 'text', copy: both('decimal(9,2)'), value: (n) => `'${(n / 4).toFixed(2)}'`, changing: `'+49'` },
  { source: 'text', copy: both('char(9)'), value: word, changing: `'a '` },
  { source: 'decimal(9,3)', copy: both('decimal(9,2)'), value: (n) => (n / 4).toFixed(2), changing: '1.005' },
  {
    source: 'text',
    copy: { postgres: 'timestamp', mysql: 'datetime(6)' },
    value: (n) => `'${moment(n * 250)}'`,
    changing: `'2020-01-01 00:00:00.0000001'`,
  },
];
