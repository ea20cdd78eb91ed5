// The history of a revision in etcd. A restore from a snapshot can keep the cluster's id and reuse its revisions, so the
// history is a hash of the entries themselves: two stores that agree on them are the same for a watcher.
import { hash } from 'node:crypto';
import type { Entry, RemovedEntry } from '@quorate/config-and-naming';

/** A hash of a set of entries that follows their changes. */
export class Fingerprint {
  readonly #hashes = new Map<string, bigint>();
  #sum = 0n;

  constructor(entries: readonly Entry[]) {
    this.update({ entries, removed: [] });
  }

  get history(): string {
    return this.#sum.toString(16);
  }

  update({
    entries,
    removed,
  }: {
    readonly entries: readonly Entry[];
    readonly removed: readonly RemovedEntry[];
  }): void {
    for (const { key } of [...removed, ...entries]) {
      this.#sum ^= this.#hashes.get(key) ?? 0n;
      this.#hashes.delete(key);
    }
    for (const { key, revision, value } of entries) {
      const digest = hash('sha256', `${key}\0${String(revision)}\0${value}`, 'buffer').readBigUInt64BE();
      this.#hashes.set(key, digest);
      this.#sum ^= digest;
    }
  }
}
