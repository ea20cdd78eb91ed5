/**
 * Changes in a causal group, and how they travel.
 *
 * Every node keeps all changes in one log, in the order in which it applied them. A change enters a log only after its
 * causes, so each log is an order that respects causality, and so is every beginning of it. A node that applies another
 * node's log from the front therefore never shows an effect without its cause, whatever keys they are about (K.
 * Petersen et al., "Flexible Update Propagation for Weakly Consistent Replication", SOSP 1997, 3.1: the prefix property).
 *
 * Concurrent changes of one key: the greater hybrid time wins on every node. That time never contradicts causality.
 */
import { compareHlc, decodeHlc, type Dot, encodeHlc, type Hlc, VersionVector } from '@quorate/logical-clocks';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { type PullAnswer, pullAnswer } from './messages.js';

/** One change of one key. */
export interface CausalChange {
  /** Its hybrid time, with the disk that took it. */
  readonly at: Hlc;
  /** The number of the change among those of its disk. */
  readonly counter: number;
  /** Undefined for a deletion. */
  readonly value: Uint8Array | undefined;
  /** When the value expires, in milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number | undefined;
  /** In a deletion: the time of the write that has expired. It replaces that write, but none that wins against it. */
  readonly expired?: Hlc | undefined;
}

export const dotOf = ({ at, counter }: CausalChange): Dot => ({ node: at.node, counter });

export function encodeChange({ at, counter, value, expiresAtMs, expired }: CausalChange): Uint8Array {
  const to = new ByteWriter((value?.length ?? 0) + 64).bytes(encodeHlc(at)).varint(counter);
  if (expired !== undefined) return to.u8(3).bytes(encodeHlc(expired)).finish();
  if (value !== undefined && expiresAtMs !== undefined)
    return to.u8(2).varint(expiresAtMs).raw(value).finish();
  return (value === undefined ? to.u8(0) : to.u8(1).raw(value)).finish();
}

/** Reads what {@link encodeChange} wrote. With `isView`, the value is no copy. Throws `MalformedBytesError`. */
export function decodeChange(bytes: Uint8Array, { isView = false } = {}): CausalChange {
  const from = new ByteReader(bytes);
  const [at, counter, kind] = [decodeHlc(from.bytes()), from.varint(), from.u8()];
  if (counter === 0 || kind > 3 || (kind === 0 && from.remaining > 0))
    from.fail('no change of a causal group');
  if (kind === 3) return { at, counter, value: undefined, expired: decodeHlc(from.bytes()) };
  const rest = (): Uint8Array => (isView ? from.raw(from.remaining) : from.raw(from.remaining).slice());
  if (kind === 2) return { at, counter, expiresAtMs: from.varint(), value: rest() };
  return { at, counter, value: kind === 0 ? undefined : rest() };
}

/** Whether a change that a node has not applied yet replaces its newest one of the key. */
export function replaces(change: CausalChange, current: CausalChange | undefined): boolean {
  if (current === undefined) return true;
  return (
    (compareHlc(change.expired ?? change.at, current.expired ?? current.at) ||
      compareHlc(change.at, current.at)) > 0
  );
}

/** A node asks for the changes behind a place in another node's log. */
export interface CausalPull {
  /** The disk that the place belongs to; empty if none is known. */
  readonly disk: string;
  readonly after: number;
  /** Everything that the asking node has applied. */
  readonly applied: VersionVector;
}

const VERSION = 1;

function versioned(bytes: Uint8Array): ByteReader {
  const from = new ByteReader(bytes);
  const version = from.u8();
  return version === VERSION
    ? from
    : from.fail(`version ${String(version)} where ${String(VERSION)} is known`, 0);
}

export const causalPull = {
  encode: ({ disk, after, applied }: CausalPull) =>
    new ByteWriter().u8(VERSION).string(disk).varint(after).bytes(applied.encode()).finish(),
  decode(bytes: Uint8Array): CausalPull {
    const from = versioned(bytes);
    const pull = { disk: from.string(), after: from.varint(), applied: VersionVector.decode(from.bytes()) };
    from.end();
    return pull;
  },
};

/** A range of a node's log. */
export interface CausalRange {
  readonly disk: string;
  /** The changes that the whole log covers, up to its last entry. */
  readonly applied: VersionVector;
  /** Undefined while the node is new and copies the data itself. */
  readonly range: PullAnswer | undefined;
}

export const causalRange = {
  encode: ({ disk, applied, range }: CausalRange) =>
    new ByteWriter()
      .u8(VERSION)
      .string(disk)
      .bytes(applied.encode())
      .bytes(pullAnswer.encode(range))
      .finish(),
  decode(bytes: Uint8Array): CausalRange {
    const from = versioned(bytes);
    const answer = {
      disk: from.string(),
      applied: VersionVector.decode(from.bytes()),
      range: pullAnswer.decode(from.bytes()),
    };
    from.end();
    return answer;
  },
};
