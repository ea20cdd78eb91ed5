/** One change of one key. The newest entry of a key is its value, so the log is the data, without a second copy. */
export interface Entry {
  /** Its place in the log: 1 or more, ascending. The places of compacted entries stay empty. */
  readonly seq: number;
  /** The term of the primary that wrote it; it never falls along the log. */
  readonly epoch: number;
  /**
   * The writer's wall clock, in milliseconds since the Unix epoch. Shown to people and used to measure lag, never for
   * ordering.
   */
  readonly atMs: number;
  /**
   * Covers this entry and the previous hash, so that logs that differ once differ from then on. At most 64 characters of
   * ASCII, which the store must return unchanged: it also tells when the value expires.
   */
  readonly hash: string;
  /** The empty key marks the beginning of an epoch. */
  readonly key: string;
  /** Undefined for a deletion (a tombstone). */
  readonly value: Uint8Array | undefined;
}

/** Keys in the order of their bytes in UTF-8. */
export interface KeyRange {
  /** The lowest key. Never empty. */
  readonly from: string;
  /** Only keys below this one; undefined: there is no end. */
  readonly before: string | undefined;
}

/** Data that a store keeps besides the entries, and replaces as a whole. */
export interface StoredHead {
  /** The highest epoch that was promised or written. It is the fence: a writer of a lower one is refused. */
  readonly epoch: number;
  /** Notes of the node, opaque to the store; at most 64 KiB of text. */
  readonly notes: string;
  /**
   * Only in a write, and not stored: the notes that the writer expects to find. If the store has others, it should
   * reject the write with `StaleWriterError`, because it was emptied, set back or replaced. A store that ignores this is
   * still found out by the next read, unless a write to a log of the same length comes first.
   */
  readonly replaces?: string | undefined;
}

/**
 * The result of {@link ReplicaStore.load}. A store that was never written has epoch 0, empty notes and no last entry.
 */
export interface StoredLog extends StoredHead {
  readonly last: Entry | undefined;
}

/**
 * The storage for one node's copy. Implement these seven functions over any database, and run
 * `@quorate/replication-adapters/conformance` against it.
 *
 * A write that resolved must survive every fault that the database promises to survive: that is what "stored" means in
 * every acknowledgement. Writes come one at a time. Reads come at any time, even during a write, and see all of it or
 * nothing.
 */
export interface ReplicaStore {
  /** The name of this copy among others in the same database. A backup notes it, so that a restore can ask for it. */
  readonly copyName?: string;
  load(): Promise<StoredLog>;
  /**
   * The notes and the place of the last entry (0: there is none), without its value. A node asks after each read, to find
   * out whether the store is still its own. Without this function it calls `load`.
   */
  peek?(): Promise<{ readonly notes: string; readonly last: number }>;
  /**
   * In one atomic step replaces the head and appends `entries`, which may be none. Rejects with `StaleWriterError`, and
   * changes nothing, unless the stored epoch is at most `head.epoch` and the last entry is at `after` (0: there is none).
   */
  append(head: StoredHead, after: number, entries: readonly Entry[]): Promise<void>;
  /** Like `append`, but removes every entry above `keep` instead. */
  truncate(head: StoredHead, after: number, keep: number): Promise<void>;
  /** The newest entry of a key, a tombstone included. */
  get(key: string): Promise<Entry | undefined>;
  /**
   * The first `limit` keys of a range that have an entry, each once and in order. Keys whose newest entry is a tombstone
   * may be left out. Without this function, a node reads the whole log at its first scan, and keeps all keys in memory.
   */
  keys?(range: KeyRange, limit: number): Promise<readonly string[]>;
  /** The last entry at or below `seq`. */
  at(seq: number): Promise<Entry | undefined>;
  /**
   * Entries above `after` in their order: the first in any case, then as many as fit `maxBytes` of keys and values,
   * give or take an entry. May return fewer, but returns none only if there are none.
   */
  read(after: number, maxBytes: number): Promise<readonly Entry[]>;
  /**
   * In one atomic step removes each entry at or below `to` whose key has a newer entry at or below `to`, and each
   * tombstone at or below `reap` (never above `to`) that is left as the newest of its key there. Entries of the empty
   * key stay. Never called for the last entry, but possibly during a write.
   *
   * Only keys written after `done.to`, and tombstones after `done.reap`, need to be checked. A call may cover a range that an
   * earlier one has covered.
   */
  compact(to: number, reap: number, done: { readonly to: number; readonly reap: number }): Promise<void>;
}
