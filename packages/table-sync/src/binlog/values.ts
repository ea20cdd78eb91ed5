/** Spells the values in the log as `textSql` spells them in UTC. Signedness, labels and character sets come from the catalog. */
import { isUtf8 } from 'node:buffer';
import type { LoggedColumn } from './entries.js';
import { decimalBytes, type MappedColumn } from './table-map.js';

/** The text of the value from `start` to before `end`, or undefined if SQL could not find the value by a text. */
export type Speller = (bytes: Buffer, start: number, end: number) => string | undefined;

/** A type of the catalog: the logged columns that fit it, and the spelling of their values. */
interface ReadableType {
  readonly fits: (column: MappedColumn) => boolean;
  readonly spell: Speller;
}

type Characters = LoggedColumn['characters'];

const INTEGER_BYTES: Readonly<Record<string, number>> = { tiny: 1, small: 2, medium: 3, '': 4, big: 8 };
const BLOB_PREFIX: Readonly<Record<string, number>> = { tiny: 1, '': 2, medium: 3, long: 4 };
const ESCAPES: Readonly<Record<string, string>> = {
  "''": "'",
  '\\\\': '\\',
  '\\0': '\0',
  '\\n': '\n',
  '\\r': '\r',
};

/** Whether the values of a column with this `column_type` can be read from the log. */
export function isReadableType(type: string): boolean {
  return parseType(type, undefined) !== undefined;
}

/** Undefined if the type is not readable, or if the log has the column with another type. */
export function spellerOf({ type, characters }: LoggedColumn, logged: MappedColumn): Speller | undefined {
  const readable = parseType(type, characters);
  return readable?.fits(logged) === true ? readable.spell : undefined;
}

function parseType(type: string, characters: Characters): ReadableType | undefined {
  if (/^(?:enum|set)\(/.test(type)) return labelledType(type);
  const match = /^([a-z]+)(?:\((\d+)(?:,(\d+))?\))?( unsigned)?(?: zerofill)?$/.exec(type);
  if (match === null) return undefined;
  const [name = '', length, scale] = [match[1], Number(match[2] ?? 0), Number(match[3] ?? 0)];
  const of = (storage: MappedColumn['storage'], spell: Speller, fits: ReadableType['fits'] = () => true) => ({
    fits: (column: MappedColumn) => column.storage === storage && fits(column),
    spell,
  });
  const hasFraction = (column: MappedColumn): boolean => column.scale === length;
  const hasBytes = ({ size }: MappedColumn): boolean => size === length;
  const hasCharacters = ({ size }: MappedColumn): boolean =>
    characters === undefined
      ? size === length * 3 || size === length * 4 || size === length
      : size === length;

  const size = name.endsWith('int') ? INTEGER_BYTES[name.slice(0, -3)] : undefined;
  if (size !== undefined)
    return of('integer', integer(size, match[4] !== undefined), (column) => column.size === size);
  const prefix = /(?:blob|text)$/.test(name) ? BLOB_PREFIX[name.slice(0, -4)] : undefined;
  if (prefix !== undefined)
    return of(
      'blob',
      name.endsWith('blob') ? hex(0) : text(characters),
      (column) => column.prefix === prefix,
    );
  switch (name) {
    case 'decimal':
      return of('decimal', decimal(length, scale), (one) => one.precision === length && one.scale === scale);
    case 'year':
      return length === 2 ? undefined : of('year', year);
    case 'bit':
      return of('bit', bits(length), (column) => column.precision === length);
    case 'binary':
      return of('string', hex(length), hasBytes);
    case 'varbinary':
      return of('varchar', hex(0), hasBytes);
    case 'char':
      return of('string', withoutPadding(text(characters)), hasCharacters);
    case 'varchar':
      return of('varchar', text(characters), hasCharacters);
    case 'uuid':
      return of('string', uuid, (column) => column.size === 16);
    case 'date':
      return of('date', date);
    case 'datetime':
      return of('datetime', datetime(length), hasFraction);
    case 'timestamp':
      return of('timestamp', timestamp(length), hasFraction);
    case 'time':
      return of('time', time(length), hasFraction);
    default:
      return undefined;
  }
}

const padded = (value: number, digits: number): string => String(value).padStart(digits, '0');

function integer(size: number, isUnsigned: boolean): Speller {
  if (size < 8)
    return (bytes, at) => String(isUnsigned ? bytes.readUIntLE(at, size) : bytes.readIntLE(at, size));
  return (bytes, at) => {
    const high = isUnsigned ? bytes.readUInt32LE(at + 4) : bytes.readInt32LE(at + 4);
    const value = high * 2 ** 32 + bytes.readUInt32LE(at);
    if (Number.isSafeInteger(value)) return String(value);
    return String(isUnsigned ? bytes.readBigUInt64LE(at) : bytes.readBigInt64LE(at));
  };
}

/** Groups of nine digits, with a shorter group at each end. The first bit is flipped, and a negative number has all bits flipped. */
function decimal(precision: number, scale: number): Speller {
  const whole = precision - scale;
  const nines = (digits: number): number[] => Array.from({ length: Math.floor(digits / 9) }, () => 9);
  return (bytes, start) => {
    const isNegative = bytes.readUInt8(start) < 0x80;
    let [at, digits] = [start, ''];
    for (const count of [whole % 9, ...nines(whole), ...nines(scale), scale % 9]) {
      if (count === 0) continue;
      let group = 0;
      for (const end = at + decimalBytes(count); at < end; at++)
        group = group * 256 + (bytes.readUInt8(at) ^ (isNegative ? 0xff : 0) ^ (at === start ? 0x80 : 0));
      digits += padded(group, count);
    }
    if (digits.length !== precision || (isNegative && !/[1-9]/.test(digits))) return undefined;
    const before = digits.slice(0, whole).replace(/^0+/, '') || '0';
    return `${isNegative ? '-' : ''}${before}${scale === 0 ? '' : '.'}${digits.slice(whole)}`;
  };
}

const year: Speller = (bytes, at) => (bytes[at] === 0 ? '0' : String(1900 + bytes.readUInt8(at)));

function bits(count: number): Speller {
  return (bytes, start, end) => {
    let digits = '';
    for (let at = start; at < end; at++) digits += bytes.readUInt8(at).toString(2).padStart(8, '0');
    return digits.slice(-count);
  };
}

/** A longer value is no key, and its text might not fit into a string. */
const MAX_VALUE_BYTES = 2 ** 27;

/** The log leaves out the zeros that end a `binary`. */
function hex(length: number): Speller {
  return (bytes, start, end) =>
    end - start > MAX_VALUE_BYTES
      ? undefined
      : `\\x${bytes.toString('hex', start, end).padEnd(length * 2, '0')}`;
}

const uuid: Speller = (bytes, start, end) =>
  bytes
    .toString('hex', start, end)
    .padEnd(32, '0')
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');

function text(characters: Characters): Speller {
  return (bytes, start, end) => {
    if (end - start > MAX_VALUE_BYTES) return undefined;
    if (characters === undefined) {
      const decoded = bytes.toString('utf8', start, end);
      return !decoded.includes('\ufffd') || isUtf8(bytes.subarray(start, end)) ? decoded : undefined;
    }
    let decoded = '';
    for (let at = start; at < end; at++) {
      const character = characters[bytes.readUInt8(at)];
      if (character === undefined) return undefined;
      decoded += character;
    }
    return decoded;
  };
}

function withoutPadding(spell: Speller): Speller {
  return (bytes, start, end) => {
    let last = end;
    while (last > start && bytes[last - 1] === 0x20) last--;
    return spell(bytes, start, last);
  };
}

/** Undefined for a day that the calendar lacks, also for one with zeros: whether SQL accepts its text depends on `sql_mode`. */
function dayText(years: number, month: number, day: number): string | undefined {
  // The servers do not count the year 0 as a leap year.
  const isLeap = years % 4 === 0 && (years % 100 !== 0 || (years % 400 === 0 && years > 0));
  const days = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1] ?? 0;
  if (day < 1 || day > days || years < 0 || years > 9999) return undefined;
  return `${padded(years, 4)}-${padded(month, 2)}-${padded(day, 2)}`;
}

/** The minutes and the seconds have six bits each. */
const clockText = (clock: number): string =>
  `${padded(clock >> 12, 2)}:${padded((clock >> 6) & 63, 2)}:${padded(clock & 63, 2)}`;

/** Each byte of a fraction holds two digits. */
const fractionText = (fraction: number, scale: number): string =>
  scale === 0 ? '' : `.${padded(fraction, scale + (scale % 2)).slice(0, scale)}`;

const fractionAt = (bytes: Buffer, at: number, scale: number): string =>
  scale === 0 ? '' : fractionText(bytes.readUIntBE(at, Math.ceil(scale / 2)), scale);

const date: Speller = (bytes, at) => {
  const value = bytes.readUIntLE(at, 3);
  return dayText(value >> 9, (value >> 5) & 15, value & 31);
};

function datetime(scale: number): Speller {
  return (bytes, at) => {
    const value = bytes.readUIntBE(at, 5) - 2 ** 39;
    const days = Math.floor(value / 2 ** 17);
    const day = dayText(Math.floor((days >> 5) / 13), (days >> 5) % 13, days & 31);
    return day === undefined
      ? day
      : `${day} ${clockText(value % 2 ** 17)}${fractionAt(bytes, at + 5, scale)}`;
  };
}

function timestamp(scale: number): Speller {
  return (bytes, at) => {
    const seconds = bytes.readUInt32BE(at);
    // This stands for the date of zeros.
    if (seconds === 0) return undefined;
    const iso = new Date(seconds * 1000).toISOString();
    return `${iso.slice(0, 10)} ${iso.slice(11, 19)}${fractionAt(bytes, at + 4, scale)}+00`;
  };
}

/** The clock and the fraction are one signed number, so a negative time is negated as a whole. */
function time(scale: number): Speller {
  const fractionBytes = Math.ceil(scale / 2);
  const unit = 256 ** fractionBytes;
  return (bytes, at) => {
    const value = bytes.readUIntBE(at, 3 + fractionBytes) - 2 ** 23 * unit;
    const amount = Math.abs(value);
    return `${value < 0 ? '-' : ''}${clockText(Math.floor(amount / unit))}${fractionText(amount % unit, scale)}`;
  };
}

/** The labels of an `enum` or a `set`, or undefined if the catalog's text does not tell them exactly. */
function labelsOf(type: string): string[] | undefined {
  const list = type.slice(type.indexOf('(') + 1);
  const quoted = list.match(/'(?:[^'\\]|''|\\[\\0nr])*'[,)]/gy) ?? [];
  // The catalog has a question mark for each character that it cannot spell.
  if (quoted.join('') !== list || !list.endsWith(')') || /[?\ufffd]/.test(list)) return undefined;
  const labels = quoted.map((one) =>
    one.slice(1, -2).replace(/''|\\./g, (escape) => ESCAPES[escape] ?? escape),
  );
  return new Set(labels).size === labels.length ? labels : undefined;
}

function labelledType(type: string): ReadableType | undefined {
  const labels = labelsOf(type);
  if (labels === undefined) return undefined;
  if (type.startsWith('enum'))
    return {
      fits: ({ storage, size }) => storage === 'enum' && size === (labels.length > 255 ? 2 : 1),
      // The number 0 stands for an invalid value, and has no label.
      spell: (bytes, start, end) => labels[bytes.readUIntLE(start, end - start) - 1],
    };
  // With an empty label, two sets have the same text.
  if (labels.includes('')) return undefined;
  const length = labels.length > 32 ? 8 : Math.ceil(labels.length / 8);
  return {
    fits: ({ storage, size }) => storage === 'set' && size === length,
    spell(bytes, start) {
      const members: string[] = [];
      for (let bit = 0; bit < length * 8; bit++) {
        if ((bytes.readUInt8(start + (bit >> 3)) & (1 << (bit & 7))) === 0) continue;
        const label = labels[bit];
        if (label === undefined) return undefined;
        members.push(label);
      }
      return members.join();
    },
  };
}
