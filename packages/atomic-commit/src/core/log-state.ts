/**
 * The state of the log-based transaction manager: what an ordered log of intentions makes of a set of keys.
 *
 * An intention lists what its transaction read, with versions, and what it wants to write. Applied in the order of the log, it
 * commits if nothing that it read has changed since, and otherwise does nothing. Every node comes to the same result by
 * itself, so nobody votes and nobody holds a lock.
 *
 * The version of a key is the index of the entry that wrote it last. Deleted keys are remembered for a while, so that readers
 * of ranges and followers hear of them.
 *
 * An index means something only in its own history. So every client also writes its mark, a key of its own that no prefix
 * matches, with each transaction. A log that was emptied, set back or swapped lacks the mark at that version for good.
 *
 * After P. Bernstein, C. Reid, S. Das, "Hyder - A Transactional Record Manager for Shared Flash" (CIDR 2011).
 */

import { SortedKeys } from '@quorate/runtime/internal';

/** A transaction as it enters the log. Values are JSON; a write without one deletes. */
export interface Intention {
  /** Keys that were read, with their versions; zero for a key that did not exist. */
  readonly reads: readonly (readonly [key: string, version: number])[];
  /** Prefixes whose keys were listed, with the index of the state that was read. */
  readonly scans: readonly (readonly [prefix: string, at: number])[];
  readonly writes: readonly (readonly [key: string, value: string | undefined])[];
}

/** A key's newest value. */
export interface LogItem {
  /** Undefined once it is deleted. */
  readonly value: string | undefined;
  readonly version: number;
}

/** The changes of the keys below a prefix, between two positions of the log. */
export interface LogChanges {
  /** The position that these changes lead to. */
  readonly at: number;
  /** The position is so old that deletions are not known any more: `changes` are all keys there are. */
  readonly reset: boolean;
  readonly changes: readonly (readonly [key: string, item: LogItem])[];
}

/** A point in the history of a log: a client, and the index of one of its commits. */
export interface LogMark {
  readonly client: string;
  readonly version: number;
}

/** A control character, which the keys of users never have. */
const MARK = '\u0001';

/** The key of a client's mark. */
export function markKey(client: string): string {
  return MARK + client;
}

/** Deleted keys that are remembered. */
const MAX_DELETED = 10_000;

export class LogState {
  /** All keys, the one that was written last at the end. */
  readonly items: Map<string, LogItem>;
  /** The index of the last entry that was applied. */
  at: number;
  /** Deletions up to this index may be forgotten. */
  forgotten: number;
  /** The index of the last entry that committed a write. */
  written = 0;
  /** The newest mark; undefined until a client has written one. */
  mark: LogMark | undefined;
  #deleted = 0;
  readonly #keys = new SortedKeys();
  /** Writes in their order. Those that were replaced stay until they are half of all. */
  #writes: (readonly [key: string, item: LogItem])[] = [];

  constructor(items: Iterable<readonly [string, LogItem]> = [], at = 0, forgotten = 0) {
    this.items = new Map(items);
    this.at = at;
    this.forgotten = forgotten;
    for (const [key, item] of this.items) this.#count(key, item);
  }

  /** Applies the entry at `index`; whether its transaction committed. */
  apply(index: number, intention: Intention): boolean {
    this.at = index;
    if (!this.isCurrent(intention)) return false;
    for (const [key, value] of intention.writes) {
      if (this.items.get(key)?.value === undefined && this.items.delete(key)) this.#deleted--;
      // Moves the key to the end.
      this.items.delete(key);
      const item = { value, version: index };
      this.items.set(key, item);
      this.#count(key, item);
    }
    if (this.#writes.length > 2 * this.items.size) this.#writes = [...this.items];
    if (this.#deleted > MAX_DELETED) this.#forget();
    return true;
  }

  /** Whether nothing that was read has changed since. */
  isCurrent({ reads, scans }: Pick<Intention, 'reads' | 'scans'>): boolean {
    return (
      reads.every(([key, version]) => this.versionOf(key) === version) &&
      scans.every(
        ([prefix, at]) =>
          at >= this.forgotten && this.below(prefix).every(([, { version }]) => version <= at),
      )
    );
  }

  /** The version of a key; zero if it does not exist. */
  versionOf(key: string): number {
    const item = this.items.get(key);
    return item?.value === undefined ? 0 : item.version;
  }

  /** The keys that begin with `prefix` in their order, with the deleted ones that are remembered. */
  below(prefix: string): (readonly [key: string, item: LogItem])[] {
    return this.#keys.withPrefix(prefix).flatMap((key) => {
      const item = this.items.get(key);
      return item === undefined ? [] : [[key, item] as const];
    });
  }

  changesSince(position: number, prefix: string): LogChanges {
    const reset = position < this.forgotten;
    const first = reset ? 0 : this.#writes.findLastIndex(([, { version }]) => version <= position) + 1;
    const changes = this.#writes
      .slice(first)
      .filter(([key, item]) => key.startsWith(prefix) && this.items.get(key) === item)
      .filter(([, { value }]) => !reset || value !== undefined);
    return { at: this.at, reset, changes };
  }

  /** Notes the key that was written last. */
  #count(key: string, item: LogItem): void {
    const { value, version } = item;
    this.#keys.add(key);
    this.#writes.push([key, item]);
    this.written = version;
    if (value === undefined) this.#deleted++;
    if (key.startsWith(MARK)) this.mark = { client: key.slice(MARK.length), version };
  }

  /** Forgets the older half of the deleted keys. */
  #forget(): void {
    for (const [key, { value, version }] of this.items) {
      if (this.#deleted <= MAX_DELETED / 2) return;
      if (value !== undefined) continue;
      this.items.delete(key);
      this.#keys.delete(key);
      this.forgotten = version;
      this.#deleted--;
    }
  }
}
