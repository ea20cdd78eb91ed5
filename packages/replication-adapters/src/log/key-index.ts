import { compareUtf8, SortedSet } from '@quorate/runtime/internal';
import { isInRange } from '../core/key-range.js';
import { sharedCall } from '../support/shared-call.js';
import type { Entry, KeyRange, ReplicaStore } from '../store.js';

const PAGE_BYTES = 1024 * 1024;

/**
 * The keys of a store that cannot list them itself, in memory. The first scan reads the log once; from then on the index
 * follows the writes. It is void once entries were taken back.
 */
export class KeyIndex {
  readonly #keys = new SortedSet(compareUtf8);
  /** The entries up to here are in the index. */
  #seq = 0;

  constructor(
    private readonly read: ReplicaStore['read'],
    /** The place of the last entry of the log. */
    private readonly last: () => number,
  ) {}

  /** Takes in the entries that follow `after`, unless others are missing before them. */
  appended(after: number, entries: readonly Entry[]): void {
    if (after !== this.#seq) return;
    for (const { key, value, seq } of entries) {
      if (value === undefined) this.#keys.delete(key);
      else this.#keys.add(key);
      this.#seq = seq;
    }
  }

  /** Reads the entries that the index lacks. */
  readonly catchUp = sharedCall(async () => {
    while (this.#seq < this.last()) {
      const after = this.#seq;
      const entries = await this.read(after, PAGE_BYTES);
      if (entries.length === 0) return;
      this.appended(after, entries);
    }
  });

  /** As `ReplicaStore.keys`. */
  async keys(range: KeyRange, limit: number): Promise<readonly string[]> {
    await this.catchUp();
    return this.#keys.from(range.from, limit).filter((key) => isInRange(range, key));
  }
}
