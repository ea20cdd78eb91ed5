/** The versions of a key when several nodes accept writes: those that no later write has replaced. */
import { DottedVersionVectorSet, MAX_HLC_LOGICAL, MAX_HLC_WALL } from '@quorate/logical-clocks';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';

/** A time of a hybrid logical clock: above that of every write that its node had seen, whatever the wall clocks say. */
export interface WriteTime {
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** Orders the writes of one millisecond. */
  readonly logical: number;
}

/** A clock that has seen a time must have room to go on. */
const MAX_AT_MS = MAX_HLC_WALL / 2;

export const compareTimes = (a: WriteTime, b: WriteTime): number => a.atMs - b.atMs || a.logical - b.logical;

/** One write. */
export interface Version extends WriteTime {
  /** Undefined for a deletion, which is a write like any other, so that an older value does not come back. */
  readonly value: Uint8Array | undefined;
  /** Whether the value is a counter, a set or a map, which merges by itself; see merging.ts. */
  readonly merging?: boolean;
  /** When a plain value expires, in milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number;
}

export type Versions = DottedVersionVectorSet<Version>;

export const NO_VERSIONS: Versions = DottedVersionVectorSet.empty<Version>();

export function encodeVersion({ atMs, logical, value, merging, expiresAtMs }: Version): Uint8Array {
  const to = new ByteWriter((value?.length ?? 0) + 16).varint(atMs).varint(logical);
  if (value !== undefined && expiresAtMs !== undefined)
    return to.u8(3).varint(expiresAtMs).raw(value).finish();
  return (value === undefined ? to.u8(0) : to.u8(merging === true ? 2 : 1).raw(value)).finish();
}

/** Reads what {@link encodeVersion} wrote. Throws `MalformedBytesError`. */
export function decodeVersion(bytes: Uint8Array): Version {
  const from = new ByteReader(bytes);
  const [atMs, logical] = [from.varint(), from.varint()];
  if (atMs > MAX_AT_MS || logical > MAX_HLC_LOGICAL) from.fail('an impossible time');
  const kind = from.u8();
  if (kind > 3 || (kind === 0 && from.remaining > 0)) from.fail('neither a value nor a deletion');
  if (kind === 0) return { atMs, logical, value: undefined };
  if (kind === 3) return { atMs, logical, expiresAtMs: from.varint(), value: from.raw(from.remaining) };
  return { atMs, logical, value: from.raw(from.remaining), ...(kind === 2 && { merging: true }) };
}

export const encodeVersions = (versions: Versions): Uint8Array => versions.encode(encodeVersion);

/** Reads what {@link encodeVersions} wrote. Throws `MalformedBytesError`. */
export const decodeVersions = (bytes: Uint8Array): Versions =>
  DottedVersionVectorSet.decode(bytes, decodeVersion);

/**
 * Identifies a set of versions by a short text of all writes that it has seen. These writes determine which values are
 * left, so equal names mean equal versions.
 */
export function nameOf(versions: Versions): string {
  return Buffer.from(versions.context.encode()).toString('base64url');
}

/** Merges both. Returns `current` itself if the other adds nothing, so that nothing has to be stored. */
export function merged(current: Versions, other: Versions): Versions {
  return current.context.descends(other.context) ? current : current.sync(other);
}

/** Whether the key was deleted, and nobody wrote it at the same time. */
export function isDeleted({ values }: Versions): boolean {
  return values.length > 0 && values.every(({ value }) => value === undefined);
}

/** Whether there are values that were written at the same time and do not merge by themselves. */
export function isConflict({ values }: Versions): boolean {
  return values.length > 1 && values.some(({ merging, value }) => merging !== true && value !== undefined);
}

/** The winner among concurrent versions: the latest one and, among equal times, the one of the greatest node. */
export function latest({ values }: Pick<Versions, 'values'>): Version | undefined {
  let last: Version | undefined;
  // Siblings are sorted by node, so every node makes the same choice among equal times.
  for (const one of values) if (last === undefined || compareTimes(one, last) >= 0) last = one;
  return last;
}
