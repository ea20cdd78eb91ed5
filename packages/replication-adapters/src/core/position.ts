/** Places in the log, the hash chain, and the tokens that clients carry. */
import { createHash } from 'node:crypto';
import { ReplicationError } from '../errors.js';
import type { Entry } from '../store.js';

/** A place in the log. Of two logs the one with the higher epoch at its end is ahead, then the longer one. */
export interface Position {
  readonly epoch: number;
  readonly seq: number;
}

/** Before the first entry. */
export const START: Position & { readonly hash: string } = Object.freeze({ epoch: 0, seq: 0, hash: '' });

/** Above zero if `a` is ahead of `b`, below zero if it is behind. */
export function comparePositions(a: Position, b: Position): number {
  return a.epoch - b.epoch || a.seq - b.seq;
}

const HASH_CHARACTERS = 22;

/**
 * Facts about an entry of a primary for which stores have no field. They follow the digest in its `hash`, so every store,
 * message and backup carries them with the value.
 */
export interface Attributes {
  /** When the value expires, in milliseconds since the Unix epoch. In a deletion: the expiry that caused it. */
  readonly expiresAtMs?: number | undefined;
  /** Whether the next entry belongs to the same transaction. */
  readonly continues?: boolean;
}

const [EXPIRES, CONTINUES] = ['~', '+'];

export const hasAttributes = ({ hash }: Entry): boolean => hash.length > HASH_CHARACTERS;

/** Whether an entry is not the last one of its transaction. */
export const continues = (entry: Pick<Entry, 'hash'> | undefined): boolean =>
  entry?.hash.endsWith(CONTINUES) === true;

function timeIn({ hash }: Entry): number | undefined {
  return hash[HASH_CHARACTERS] === EXPIRES ? Number.parseInt(hash.slice(HASH_CHARACTERS + 1), 36) : undefined;
}

/** When the value of an entry expires, if it has one and that does. */
export const expiryOf = (entry: Entry | undefined): number | undefined => entry?.value && timeIn(entry);

/** Whether an entry deletes a value that has expired. */
export const isExpiry = (entry: Entry): boolean => entry.value === undefined && timeIn(entry) !== undefined;

/** The entry that follows `previous`, with its place and its hash. */
export function chain(
  previous: { readonly seq: number; readonly hash: string },
  change: Pick<Entry, 'epoch' | 'atMs' | 'key' | 'value'> & Attributes,
): Entry {
  const { epoch, atMs, key, value, expiresAtMs } = change;
  const attributes =
    (expiresAtMs === undefined ? '' : EXPIRES + expiresAtMs.toString(36)) +
    (change.continues === true ? CONTINUES : '');
  const seq = previous.seq + 1;
  // Keys have no control characters, so no two changes produce the same text.
  const hash = createHash('sha256').update(
    `${previous.hash}\n${String(epoch)}\n${String(seq)}\n${String(atMs)}${attributes}\n${value === undefined ? '-' : '+'}${key}\n`,
  );
  if (value !== undefined) hash.update(value);
  return {
    seq,
    epoch,
    atMs,
    hash: hash.digest('base64url').slice(0, HASH_CHARACTERS) + attributes,
    key,
    value,
  };
}

/** Whether `entry` is what {@link chain} produces for its content after `previous`. */
export function follows(previous: { readonly seq: number; readonly hash: string }, entry: Entry): boolean {
  const change = hasAttributes(entry)
    ? { ...entry, expiresAtMs: timeIn(entry), continues: continues(entry) }
    : entry;
  return entry.seq === previous.seq + 1 && chain(previous, change).hash === entry.hash;
}

/** A position as text for a header, a cookie or a message, such as `7.1042`. */
export function formatToken({ epoch, seq }: Position): string {
  return `${String(epoch)}.${String(seq)}`;
}

const TOKEN = /^(\d{1,15})\.(\d{1,15})$/;

/** Reads what {@link formatToken} wrote. Throws `INVALID_TOKEN`. */
export function parseToken(token: unknown): Position {
  const match = typeof token === 'string' ? TOKEN.exec(token) : null;
  if (match === null) {
    throw new ReplicationError(
      'INVALID_TOKEN',
      `${JSON.stringify(token)} is not a token of a write or a read in this mode, which looks like "7.1042"`,
    );
  }
  return { epoch: Number(match[1]), seq: Number(match[2]) };
}
