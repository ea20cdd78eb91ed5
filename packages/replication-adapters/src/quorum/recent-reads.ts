import type { Versions } from '../core/versions.js';

const MAX_KEYS = 1_024;
const MAX_VALUE_BYTES = 8 * 1024;

/** The versions that were read last. A quorum write reads its key on every owner just before it stores it there. */
export class RecentReads {
  readonly #reads = new Map<string, { readonly hash: bigint | undefined; readonly versions: Versions }>();

  /** Keeps the versions of a key with the hash that they have in the index; undefined for a key that is not there. */
  keep(key: string, hash: bigint | undefined, versions: Versions, bytes: number): void {
    if (this.#reads.size >= MAX_KEYS) this.#reads.clear();
    if (bytes <= MAX_VALUE_BYTES) this.#reads.set(key, { hash, versions });
  }

  /** Removes the versions of a key, and returns them if they still have its present hash. */
  take(key: string, hash: bigint | undefined): Versions | undefined {
    const read = this.#reads.get(key);
    this.#reads.delete(key);
    return read?.hash === hash ? read?.versions : undefined;
  }
}
