import { LargeMap } from '@quorate/runtime/internal';
import { StaleWriterError } from '../errors.js';
import type { Entry, ReplicaStore, StoredHead, StoredLog } from '../store.js';

/**
 * A store in the memory of this process, for tests and for caches that may start empty. It outlives a `close()` of the
 * replica that used it, but not the process: after a restart the node counts as one that lost its disk.
 *
 * @example
 * ```ts
 * const cache = await replicate<string>({ mode: 'primary', members, transport, store: memoryStore() });
 * ```
 */
export function memoryStore(): ReplicaStore {
  return new MemoryStore();
}

/** Like a database, the store shares no bytes with its callers. The `slice` of a Buffer would not copy. */
function copyOf<E extends Entry | undefined>(entry: E): E {
  return entry && { ...entry, value: entry.value && Uint8Array.prototype.slice.call(entry.value) };
}

class MemoryStore implements ReplicaStore {
  #head: StoredHead = { epoch: 0, notes: '' };
  #entries: Entry[] = [];
  #newest = new LargeMap<Entry>();

  load(): Promise<StoredLog> {
    return Promise.resolve({ ...this.#head, last: copyOf(this.#entries.at(-1)) });
  }

  append(head: StoredHead, after: number, entries: readonly Entry[]): Promise<void> {
    return this.#write(head, after, () => {
      for (const entry of entries.map(copyOf)) {
        this.#entries.push(entry);
        this.#newest.set(entry.key, entry);
      }
    });
  }

  truncate(head: StoredHead, after: number, keep: number): Promise<void> {
    return this.#write(head, after, () => {
      this.#replace(this.#entries.slice(0, this.#indexAbove(keep)));
    });
  }

  get(key: string): Promise<Entry | undefined> {
    return Promise.resolve(copyOf(this.#newest.get(key)));
  }

  at(seq: number): Promise<Entry | undefined> {
    return Promise.resolve(copyOf(this.#entries[this.#indexAbove(seq) - 1]));
  }

  read(after: number, maxBytes: number): Promise<readonly Entry[]> {
    const page: Entry[] = [];
    let bytes = 0;
    for (let at = this.#indexAbove(after); page.length === 0 || bytes < maxBytes; at++) {
      const entry = this.#entries[at];
      if (entry === undefined) break;
      page.push(copyOf(entry));
      bytes += entry.key.length + (entry.value?.length ?? 0);
    }
    return Promise.resolve(page);
  }

  /** Trusts `done` as the stores in databases do, so that tests on this store show what happens on those. */
  compact(to: number, reap: number, done = { to: 0, reap: 0 }): Promise<void> {
    const written = this.#entries.slice(this.#indexAbove(done.to), this.#indexAbove(to));
    const newest = new Map(written.map(({ key, seq }) => [key, seq]));
    const isRemoved = ({ key, seq, value }: Entry): boolean =>
      key !== '' && (seq < (newest.get(key) ?? 0) || (value === undefined && seq > done.reap && seq <= reap));
    const kept: Entry[] = [];
    const uncovered = new Set<string>();
    for (const entry of this.#entries) {
      if (!isRemoved(entry)) kept.push(entry);
      else if (this.#newest.get(entry.key) === entry) uncovered.add(entry.key);
    }
    this.#entries = kept;
    for (const key of uncovered) this.#newest.delete(key);
    for (const entry of kept) if (uncovered.has(entry.key)) this.#newest.set(entry.key, entry);
    return Promise.resolve();
  }

  #write(head: StoredHead, after: number, change: () => void): Promise<void> {
    const last = this.#entries.at(-1)?.seq ?? 0;
    const { epoch, notes } = this.#head;
    if (epoch > head.epoch || last !== after || notes !== (head.replaces ?? notes)) {
      return Promise.reject(new StaleWriterError(head.epoch, after, { epoch, last }));
    }
    this.#head = { epoch: head.epoch, notes: head.notes };
    change();
    return Promise.resolve();
  }

  #replace(entries: Entry[]): void {
    this.#entries = entries;
    this.#newest = new LargeMap();
    for (const entry of entries) this.#newest.set(entry.key, entry);
  }

  /** The index of the first entry above `seq`. */
  #indexAbove(seq: number): number {
    let [low, high] = [0, this.#entries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#entries[middle]?.seq ?? Infinity) <= seq) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
