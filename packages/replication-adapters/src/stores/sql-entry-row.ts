import type { Entry, StoredLog } from '@quorate/replication-adapters';
import { toSafeInteger } from '@quorate/sql';
import { binaryOf, textOf } from '@quorate/sql/internal';

/** A row of the table `quorate_entry`. The key's column is `key` in PostgreSQL, and `entry_key` where that is reserved. */
export interface EntryRow {
  readonly seq: unknown;
  readonly epoch: unknown;
  readonly at_ms: unknown;
  readonly hash: string | Uint8Array;
  readonly key?: string | Uint8Array;
  readonly entry_key?: string | Uint8Array;
  /** Hexadecimal text from PostgreSQL, whose driver may not parse `bytea`. */
  readonly value: Uint8Array | string | null;
}

/** The row of a copy with its last entry, of which all columns are null if there is none. */
export interface HeadRow extends EntryRow {
  readonly head_epoch: unknown;
  readonly notes: string;
}

export function entryOf({ seq, epoch, at_ms, hash, key, entry_key, value }: EntryRow): Entry {
  return {
    seq: toSafeInteger(seq),
    epoch: toSafeInteger(epoch),
    atMs: toSafeInteger(at_ms),
    hash: textOf(hash),
    key: textOf(key ?? entry_key ?? ''),
    // PostgreSQL, whose column is called `key`, sends hexadecimal text.
    value:
      key !== undefined && typeof value === 'string'
        ? Buffer.from(value, 'hex')
        : value === null
          ? undefined
          : binaryOf(value),
  };
}

export function storedLogOf([row]: readonly HeadRow[]): StoredLog {
  if (row === undefined) return { epoch: 0, notes: '', last: undefined };
  return {
    epoch: toSafeInteger(row.head_epoch),
    notes: row.notes,
    last: row.seq === null ? undefined : entryOf(row),
  };
}

/** A page of entries from PostgreSQL: JSON with a list for each column, and all values in a row as hexadecimal text. */
export interface PageRow {
  readonly columns: string;
  readonly bytes: string | null;
}

type Columns = readonly [
  seqs: number[] | null,
  epochs: number[],
  times: number[],
  hashes: string[],
  keys: string[],
  sizes: (number | null)[],
];

/** The entries of a page, in order. Their values share one buffer. */
export function entriesOf(row: PageRow | undefined): Entry[] {
  if (row === undefined) return [];
  const [seqs, epochs, times, hashes, keys, sizes] = JSON.parse(row.columns) as Columns;
  const bytes = Buffer.from(row.bytes ?? '', 'hex');
  let offset = 0;
  const entries = (seqs ?? []).map((seq, at) => {
    const size = sizes[at] ?? undefined;
    return {
      seq,
      epoch: epochs[at] ?? 0,
      atMs: times[at] ?? 0,
      hash: hashes[at] ?? '',
      key: keys[at] ?? '',
      value: size === undefined ? undefined : bytes.subarray(offset, (offset += size)),
    };
  });
  // The lists have the same order, but SQL does not promise which.
  return entries.sort((a, b) => a.seq - b.seq);
}
