/** The event that comes before a table's rows. It has the table's name, and enough about each column to step over its values. */
import { Cursor, damaged } from './cursor.js';
import type { TableName } from './entries.js';

/** The storage of a column. Strings are `char` or `binary`, and `blob` includes the texts. */
export type Storage =
  | 'integer'
  | 'year'
  | 'decimal'
  | 'bit'
  | 'date'
  | 'datetime'
  | 'timestamp'
  | 'time'
  | 'string'
  | 'varchar'
  | 'blob'
  | 'enum'
  | 'set'
  | 'json'
  | 'other';

/** A column as the log describes it. */
export interface MappedColumn {
  readonly storage: Storage;
  /** The bytes of the length that comes before each value, or 0 if all values have `size` bytes. */
  readonly prefix: number;
  /** The bytes of a value. For `string` and `varchar`, the most that it may have. */
  readonly size: number;
  /** The digits of a decimal, or the bits of a `bit`. */
  readonly precision: number;
  /** The digits after the point. */
  readonly scale: number;
}

/** A table as the log describes it. */
export interface TableMap {
  readonly table: TableName;
  /** The event after the table's id. */
  readonly bytes: Buffer;
  /** Undefined if the length of some column's values is unknown. */
  readonly columns: readonly MappedColumn[] | undefined;
}

/** The bytes in which a decimal keeps some digits on one side of its point. */
export const decimalBytes = (digits: number): number =>
  Math.floor(digits / 9) * 4 + Math.ceil((digits % 9) / 2);

const fixed = (storage: Storage, size: number, scale = 0, precision = 0): MappedColumn => ({
  storage,
  prefix: 0,
  size,
  precision,
  scale,
});

function prefixed(storage: Storage, prefix: number, size = 0): MappedColumn {
  if (prefix < 1 || prefix > 4) throw damaged(`a column has lengths of ${prefix} bytes`);
  return { storage, prefix, size, precision: 0, scale: 0 };
}

const upTo = (storage: Storage, size: number): MappedColumn => prefixed(storage, size > 255 ? 2 : 1, size);
const withFraction = (storage: Storage, size: number, scale: number): MappedColumn =>
  fixed(storage, size + Math.ceil(scale / 2), scale);

/** `char`, `binary`, `enum` and `set` share a type. The first byte has the real one, mixed with two bits of the length. */
function stringColumn(first: number, second: number): MappedColumn | undefined {
  if (first === 247) return fixed('enum', second);
  if (first === 248) return fixed('set', second);
  return (first | 0x30) === 254 ? upTo('string', ((~first & 0x30) << 4) | second) : undefined;
}

/**
 * The columns by their `enum_field_types`, each from its metadata. The old `timestamp`, `time` and `datetime` (7, 11 and 12) are
 * missing: MariaDB logs them alike with and without fractions, although their lengths differ.
 */
const COLUMNS: Readonly<Record<number, (metadata: Cursor) => MappedColumn | undefined>> = {
  1: () => fixed('integer', 1),
  2: () => fixed('integer', 2),
  3: () => fixed('integer', 4),
  4: (metadata) => fixed('other', metadata.uint(1)), // float
  5: (metadata) => fixed('other', metadata.uint(1)), // double
  8: () => fixed('integer', 8),
  9: () => fixed('integer', 3),
  10: () => fixed('date', 3),
  13: () => fixed('year', 1),
  15: (metadata) => upTo('varchar', metadata.uint(2)),
  16: (metadata) => {
    const bits = metadata.uint(1) + metadata.uint(1) * 8;
    return fixed('bit', Math.ceil(bits / 8), 0, bits);
  },
  17: (metadata) => withFraction('timestamp', 4, metadata.uint(1)),
  18: (metadata) => withFraction('datetime', 5, metadata.uint(1)),
  19: (metadata) => withFraction('time', 3, metadata.uint(1)),
  140: (metadata) => prefixed('other', metadata.uint(1)), // MariaDB's compressed blob
  141: (metadata) => upTo('other', metadata.uint(2)), // MariaDB's compressed varchar
  242: (metadata) => prefixed('other', metadata.uint(1)), // vector
  245: (metadata) => prefixed('json', metadata.uint(1)),
  246: (metadata) => {
    const [precision, scale] = [metadata.uint(1), metadata.uint(1)];
    if (scale > precision) throw damaged(`a decimal has ${scale} of its ${precision} digits after the point`);
    return fixed('decimal', decimalBytes(precision - scale) + decimalBytes(scale), scale, precision);
  },
  252: (metadata) => prefixed('blob', metadata.uint(1)),
  254: (metadata) => stringColumn(metadata.uint(1), metadata.uint(1)),
  255: (metadata) => prefixed('other', metadata.uint(1)), // geometry
};

function parseTableMap(bytes: Buffer): TableMap {
  const body = new Cursor(bytes);
  body.skip(2);
  const name = (): string => {
    const text = body.name(body.packed());
    body.skip(1);
    return text;
  };
  const table = { schema: name(), name: name() };
  const types = body.slice(body.packed());
  const metadata = new Cursor(body.slice(body.packed()));
  const columns: MappedColumn[] = [];
  for (const type of types) {
    const column = COLUMNS[type]?.(metadata);
    if (column === undefined) return { table, bytes, columns: undefined };
    columns.push(column);
  }
  if (metadata.left > 0) throw damaged(`the description of ${table.name} is longer than its columns need`);
  return { table, bytes, columns };
}

/** A server gives a table a new id whenever it opens the table again, so old ids pile up. */
const MAX_KEPT = 4_096;

/** The maps by their tables' ids. Every statement repeats its maps, so one is only parsed if its bytes are new. */
export class TableMaps {
  readonly #byId = new Map<number, TableMap>();

  add(body: Cursor): void {
    const id = body.uint(6);
    const known = this.#byId.get(id);
    if (known !== undefined && isRest(known.bytes, body)) return;
    this.#byId.set(id, parseTableMap(Buffer.from(body.slice(body.left))));
  }

  get(id: number): TableMap | undefined {
    return this.#byId.get(id);
  }

  /** Bounds the memory. Call it only between transactions. */
  trim(): void {
    if (this.#byId.size > MAX_KEPT) this.#byId.clear();
  }
}

function isRest(known: Buffer, { bytes, at, end }: Cursor): boolean {
  if (known.length !== end - at) return false;
  for (let index = 0; index < known.length; index++) if (known[index] !== bytes[at + index]) return false;
  return true;
}
