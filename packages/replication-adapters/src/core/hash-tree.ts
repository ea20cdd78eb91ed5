/**
 * A Merkle tree of two levels over the data that two nodes should both have. Equal trees mean equal contents; in
 * different ones, the hashes lead to the few leaves that differ (R. Merkle, 1987; as in G. DeCandia et al., "Dynamo",
 * SOSP 2007, 4.7). A node is the exclusive-or of the hashes below it, so that one changed key costs two operations.
 */
import { createHash, hash } from 'node:crypto';

/** Branches of the tree, and leaves of each branch: with a million keys, a leaf has about sixty. */
export const FAN_OUT = 128;
const HASH_BYTES = 8;
/** The hashes of one level travel in one message of this size. */
export const LEVEL_BYTES = FAN_OUT * HASH_BYTES;

export class HashTree {
  readonly #branches = new BigUint64Array(FAN_OUT);
  readonly #leaves = new BigUint64Array(FAN_OUT * FAN_OUT);

  /** Adds the hash of a key, or removes it again. */
  toggle(leaf: number, hash: bigint): void {
    this.#leaves[leaf] = (this.#leaves[leaf] ?? 0n) ^ hash;
    const branch = Math.floor(leaf / FAN_OUT);
    this.#branches[branch] = (this.#branches[branch] ?? 0n) ^ hash;
  }

  /** The hashes of all branches, or of the leaves of one. */
  hashes(branch?: number): BigUint64Array {
    return branch === undefined
      ? this.#branches.slice()
      : this.#leaves.slice(branch * FAN_OUT, (branch + 1) * FAN_OUT);
  }
}

/** The leaf that a key belongs to. */
export function leafOf(key: string): number {
  return hash('sha256', key, 'buffer').readUInt16BE(0) % (FAN_OUT * FAN_OUT);
}

/** The hash of a key and its versions. */
export function hashOf(key: string, versions: Uint8Array): bigint {
  return createHash('sha256').update(`${key}\n`).update(versions).digest().readBigUInt64BE(0);
}

/** Writes hashes in network byte order. */
export function encodeHashes(hashes: BigUint64Array): Uint8Array {
  const bytes = Buffer.alloc(hashes.length * HASH_BYTES);
  hashes.forEach((hash, at) => bytes.writeBigUInt64BE(hash, at * HASH_BYTES));
  return bytes;
}

/** The positions at which two lists of hashes differ. Hashes that are missing in `theirs` count as zero. */
export function differences(mine: BigUint64Array, theirs: Uint8Array): number[] {
  const bytes = Buffer.from(theirs);
  return [...mine.keys()].filter((at) => {
    const end = (at + 1) * HASH_BYTES;
    return mine[at] !== (end <= bytes.length ? bytes.readBigUInt64BE(end - HASH_BYTES) : 0n);
  });
}
