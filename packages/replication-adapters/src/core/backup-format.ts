/**
 * The files of a backup; docs/formats.md has their layout.
 *
 * A series begins with a full backup, and later ones add what was written since. Its chunks follow each other as the
 * entries of the log do, and each names the checksum of the one before. A point marks a place in them at which the data is
 * complete.
 */
import { createHash } from 'node:crypto';
import { ByteReader, ByteWriter, MalformedBytesError } from '@quorate/runtime/bytes';
import type { Entry } from '../store.js';
import { ENTRY_OVERHEAD_BYTES, readEntry, writeEntry } from './messages.js';

const VERSION = 1;
const CHECKSUM_BYTES = 32;
/** A smaller buffer may be a part of a pool, which a storage in memory would keep alive. */
const SMALL_BYTES = 64 * 1024;

const checksum = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

/** A file whose content `write` appends. With enough `capacity`, no byte is copied twice. */
function seal(capacity: number, write: (to: ByteWriter) => void): Uint8Array {
  const to = new ByteWriter(capacity + 1 + CHECKSUM_BYTES).u8(VERSION).raw(new Uint8Array(CHECKSUM_BYTES));
  write(to);
  const file = to.length < SMALL_BYTES ? to.finish() : to.view();
  file.set(checksum(file.subarray(1 + CHECKSUM_BYTES)), 1);
  return file;
}

/** Throws `MalformedBytesError` if any bit differs from what was sealed. */
function unseal(bytes: Uint8Array): Uint8Array {
  const from = new ByteReader(bytes);
  const version = from.u8();
  if (version !== VERSION) from.fail(`version ${String(version)} where ${String(VERSION)} is known`, 0);
  const expected = Buffer.from(from.raw(CHECKSUM_BYTES));
  const content = from.raw(from.remaining);
  if (!expected.equals(checksum(content))) from.fail('a wrong checksum', 1);
  return content;
}

/** Consecutive entries of a log. */
export interface Chunk {
  /** The name of the chunk before; empty for the first. */
  readonly previous: string;
  /** The entries are above this place. */
  readonly after: number;
  readonly entries: readonly Entry[];
}

/** Identifies a chunk by its content. */
export const nameOfChunk = (bytes: Uint8Array): string => Buffer.from(checksum(bytes)).toString('base64url');

export function encodeChunk({ previous, after, entries }: Chunk): Uint8Array {
  const capacity = entries.reduce(
    (sum, { key, value }) => sum + ENTRY_OVERHEAD_BYTES + key.length + (value?.length ?? 0),
    64,
  );
  return seal(capacity, (to) => {
    to.string(previous).varint(after).varint(entries.length);
    for (const entry of entries) writeEntry(to, entry);
  });
}

export function decodeChunk(bytes: Uint8Array): Chunk {
  const from = new ByteReader(unseal(bytes));
  const [previous, after] = [from.string(), from.varint()];
  const entries: Entry[] = [];
  for (let left = from.varint(); left > 0; left--) entries.push(readEntry(from));
  from.end();
  return { previous, after, entries };
}

/** A place at which the data of a series is complete. */
export interface Point {
  readonly epoch: number;
  readonly seq: number;
  /** The name of the last chunk. */
  readonly chunk: string;
  /** Places from here to `seq` can be restored too. Before, replaced entries are missing. */
  readonly exactFrom: number;
  /** When the backup ended, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** Whether the data is that of a causal group. */
  readonly causal: boolean;
  /** Whether the data is that of a replicated log. */
  readonly consensus?: boolean;
  /** The origin of the group; missing if it had none. */
  readonly origin?: string | undefined;
  /** Deletions up to here may be missing in the files, because the store had already forgotten them. */
  readonly reaped: number;
  /** The keys that such deletions deleted, with their last places in the files. They are not restored. */
  readonly deleted: readonly (readonly [key: string, seq: number])[];
}

export const encodePoint = (point: Point): Uint8Array =>
  seal(256, (to) => to.raw(Buffer.from(JSON.stringify(point))));

export function decodePoint(bytes: Uint8Array): Point {
  return JSON.parse(Buffer.from(unseal(bytes)).toString()) as Point;
}

export { MalformedBytesError };
