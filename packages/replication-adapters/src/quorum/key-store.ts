import { createHlc, type HlcClock, VersionVector } from '@quorate/logical-clocks';
import { hashOf, HashTree, leafOf } from '../core/hash-tree.js';
import {
  decodeVersions,
  encodeVersions,
  isConflict,
  isDeleted,
  merged,
  nameOf,
  NO_VERSIONS,
  type Version,
  type Versions,
  type WriteTime,
} from '../core/versions.js';
import { expiryWrite, nextExpiry, writeInContext, writerOf } from '../core/siblings.js';
import { ExpiryQueue } from '../data/expiry-queue.js';
import { forgetting } from '../data/own-log.js';
import { ReplicationError } from '../errors.js';
import { EPOCH, nameDisk, renameDisk } from '../log/disk.js';
import type { Runtime } from '@quorate/runtime';
import type { Writer } from '../history/writer.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { RecentReads } from './recent-reads.js';

interface Update {
  readonly key: string;
  readonly change: (current: Versions) => Versions;
  readonly stored: PromiseWithResolvers<Versions>;
}

/** After this many writes, replaced entries are removed. */
const COMPACT_EVERY = 10_000;
/** They are removed earlier if they have more bytes than this, and more than the current values. */
const COMPACT_BYTES = 1024 * 1024;
/** Writers that keep passing an old context would add siblings without end. */
const MAX_SIBLINGS = 100;
/** Each owner of a key leaves its expiry to the one before it for this many milliseconds. */
const EXPIRY_TURN_MS = 500;

/** Failures to write: the time of the first, and the error of the latest. */
export interface WriteFailure {
  readonly sinceMs: number;
  readonly error: unknown;
}

/** The nodes that keep a key. */
export type Owners = (key: string) => readonly string[];

/**
 * The versions of all keys that a node has, over the same stores as with a primary; and, for each other node, a hash
 * tree of the keys that both should have.
 */
export class KeyStore implements Writer {
  readonly #queue: Update[] = [];
  #writing = false;
  readonly #hashes = new Map<string, bigint>();
  readonly #leaves = new Map<number, Set<string>>();
  readonly #trees = new Map<string, HashTree>();
  /** Keys that this node keeps for others until those can be reached. */
  readonly strays = new Set<string>();
  /** Deleted keys, and the monotonic time at which this process learned of it. */
  readonly deletions = new Map<string, number>();
  /** Keys with several values that were written at the same time. */
  readonly conflicts = new Set<string>();
  /** How many conflicts there were since the start. */
  conflictCount = 0;
  /** The highest number of a write that was seen of each writer, also in keys that were removed since. */
  readonly #highest = new Map<string, number>();
  /** The bytes of the values that were replaced since the last compaction, of the others, and of each key. */
  #replacedBytes = 0;
  #liveBytes = 0;
  readonly #sizes = new Map<string, number>();
  /** Keys whose last write failed. The store may have it all the same, while the hash trees do not. */
  readonly #inDoubt = new Set<string>();
  #failure: WriteFailure | undefined;
  readonly #recent = new RecentReads();
  readonly #clock: HlcClock;
  /** Keys with a value that expires. */
  readonly expiring = new ExpiryQueue(
    (key) => EXPIRY_TURN_MS * Math.max(0, this.owners(key).indexOf(this.self)),
  );

  private constructor(
    private readonly log: ReplicaLog,
    private readonly self: string,
    private readonly owners: Owners,
    private readonly runtime: Runtime,
    /** Names this disk in the versions that it writes. */
    private writer: string,
  ) {
    this.#highest.set(writer, log.notes.writesBefore ?? 0);
    // A member with a wrong clock must not hold up the others: its times are accepted however far ahead they are.
    this.#clock = createHlc({ node: self, runtime, maxDriftMs: Number.MAX_SAFE_INTEGER });
  }

  static async open(log: ReplicaLog, self: string, owners: Owners, runtime: Runtime): Promise<KeyStore> {
    const keys = new KeyStore(log, self, owners, runtime, await nameDisk(log, self, runtime));
    for (let after = 0; after < log.last.seq;) {
      const page = await log.pageAfter(after);
      for (const { key, value } of page) {
        if (key !== '') keys.#index(key, value === undefined ? NO_VERSIONS : decodeVersions(value), value);
      }
      after = page.at(-1)?.seq ?? log.last.seq;
    }
    return keys;
  }

  get name(): string {
    return this.writer;
  }

  /** Set from a failed write until every key in doubt has been written again. */
  get failure(): WriteFailure | undefined {
    return this.#failure;
  }

  traceOf(_member: string, writer: string): { readonly writes: number; readonly seq: number } {
    return { writes: this.#highest.get(writer) ?? 0, seq: 0 };
  }

  async rename(): Promise<void> {
    this.writer = await renameDisk(this.log, this.self, this.runtime);
  }

  /** The time for a new write. */
  now(): WriteTime {
    const { wall, logical } = this.#clock.now();
    return { atMs: wall, logical };
  }

  /** Makes later writes of this node later than these. */
  observe(times: readonly WriteTime[]): void {
    for (const { atMs, logical } of times) this.#clock.observe({ wall: atMs, logical, node: this.self });
  }

  async get(key: string): Promise<Versions> {
    const hash = this.#hashes.get(key);
    const value = (await this.log.get(key))?.value;
    const versions = value === undefined ? NO_VERSIONS : decodeVersions(value);
    // A write may have come between.
    const isIndexed = hash === this.#hashes.get(key) && (hash === undefined) === (value === undefined);
    if (isIndexed && !this.#inDoubt.has(key)) this.#recent.keep(key, hash, versions, value?.length ?? 0);
    return versions;
  }

  /** Changes the versions of a key. Resolves with the new ones when they are stored. */
  update(key: string, change: (current: Versions) => Versions): Promise<Versions> {
    const stored = Promise.withResolvers<Versions>();
    this.#queue.push({ key, change, stored });
    if (!this.#writing) void this.#writeAll();
    return stored.promise;
  }

  /**
   * Adds a write of this node that replaces everything in `seen` and here. Its number is above those of all its earlier
   * writes: a node that still has a removed key does not take the write for an old one, and the highest number that a
   * member has seen tells whether this store was set back.
   */
  write(key: string, seen: Versions, make: (known: Versions, number: number) => Version): Promise<Versions> {
    return this.update(key, (current) => {
      const known = merged(current, seen);
      const { writer } = this;
      const number = Math.max(known.context.get(writer), this.#highest.get(writer) ?? 0);
      this.observe(known.values);
      const version = make(known, number + 1);
      const replaced = known.discard(VersionVector.from([[writer, number]]));
      return replaced.write(replaced.context, version, writer);
    });
  }

  /** Like `write`, but replaces only the versions in `context`. */
  writeInContext(
    key: string,
    seen: Versions,
    context: VersionVector,
    make: () => Version,
  ): Promise<Versions> {
    return this.update(key, (current) => {
      const known = merged(current, seen);
      this.observe(known.values);
      const next = writeInContext(known, context, make(), this.#numbering);
      if (next.values.length <= Math.max(MAX_SIBLINGS, known.values.length)) return next;
      throw new ReplicationError(
        'VERSION_CONFLICT',
        `${JSON.stringify(key)} has ${String(MAX_SIBLINGS)} values that this write has not seen; read it again`,
      );
    });
  }

  /** Replaces the versions of a key that have expired with a deletion. */
  async expire(
    key: string,
    merges: boolean,
  ): Promise<{ readonly versions: Versions; readonly isChanged: boolean }> {
    let isChanged = false;
    const versions = await this.update(key, (current) => {
      const due = expiryWrite(current, this.runtime.now(), merges);
      isChanged = due !== undefined;
      return due === undefined ? current : writeInContext(current, due.context, due.version, this.#numbering);
    });
    return { versions, isChanged };
  }

  get #numbering(): { readonly writer: string; readonly highest: number } {
    return { writer: this.writer, highest: this.#highest.get(this.writer) ?? 0 };
  }

  /** Removes a key, unless its versions have another name by now. */
  async drop(key: string, name: string): Promise<void> {
    // Queued with the writes, so that a write that arrives meanwhile is not removed too.
    await this.update(key, (current) => (nameOf(current) === name ? NO_VERSIONS : current));
  }

  /** Writes the keys again whose last write failed, so that the hash trees match the store. */
  async resolveDoubts(): Promise<void> {
    await Promise.all([...this.#inDoubt].map((key) => this.update(key, (current) => current)));
  }

  /** Builds the hash trees anew, after the owners of keys have changed. */
  placeAgain(): void {
    this.#trees.clear();
    this.strays.clear();
    for (const [leaf, keys] of this.#leaves)
      for (const key of keys) this.#place(key, leaf, undefined, this.#hashes.get(key));
  }

  tree(node: string): HashTree {
    return this.#trees.getOrInsertComputed(node, () => new HashTree());
  }

  /** The keys of one leaf that are shared with a node, with their hashes, in order. */
  keysIn(leaf: number, node: string): [string, bigint][] {
    return [...(this.#leaves.get(leaf) ?? [])]
      .filter((key) => this.owners(key).includes(node))
      .sort()
      .map((key) => [key, this.#hashes.get(key) ?? 0n]);
  }

  /** Writes in batches: while one is being stored, the next one gathers. */
  async #writeAll(): Promise<void> {
    this.#writing = true;
    // Writers that were answered together come back together. Without this wait, the first gets a batch of its own.
    await Promise.resolve();
    while (this.#queue.length > 0) {
      const batch = this.#queue.splice(0);
      try {
        await this.#write(batch);
      } catch (error) {
        for (const { stored } of batch) stored.reject(error);
        this.#failure = { sinceMs: this.#failure?.sinceMs ?? this.runtime.monotonic(), error };
      }
      if (this.#inDoubt.size === 0) this.#failure = undefined;
    }
    this.#writing = false;
  }

  async #write(batch: readonly Update[]): Promise<void> {
    const changed = new Map<string, Versions>();
    const done: (() => void)[] = [];
    const recent = batch.map(({ key }) =>
      this.#inDoubt.has(key) ? undefined : this.#recent.take(key, this.#hashes.get(key)),
    );
    const found = await Promise.all(
      batch.map(async (update, at) => ({ ...update, before: recent[at] ?? (await this.get(update.key)) })),
    );
    for (const { key, change, stored, before } of found) {
      const current = changed.get(key) ?? before;
      try {
        const next = change(current);
        if (next !== current || this.#inDoubt.has(key)) changed.set(key, next);
        this.#count(next);
        done.push(() => {
          stored.resolve(next);
        });
      } catch (error) {
        stored.reject(error);
      }
    }
    // Every answer needs a read or a write that has found the store unchanged.
    if (changed.size === 0 && recent.some((one) => one !== undefined)) await this.log.check();
    const changes = [...changed].map(([key, versions]) => ({
      atMs: this.runtime.now(),
      key,
      versions,
      value: versions === NO_VERSIONS ? undefined : encodeVersions(versions),
    }));
    for (const { key } of changes) this.#inDoubt.add(key);
    const writesBefore = this.#highest.get(this.writer) ?? 0;
    const dropped = changes.filter(({ value }) => value === undefined).map(({ key }) => key);
    const forgotten = dropped.length > 0 && (await forgetting(this.log, dropped));
    const expires = changes.some(({ versions }) =>
      versions.values.some((one) => one.expiresAtMs !== undefined),
    );
    if (changes.length > 0)
      await this.log.extend(EPOCH, changes, {
        writesBefore,
        ...forgotten,
        ...(expires && { extended: true }),
      });
    for (const { key, versions, value } of changes) this.#index(key, versions, value);
    for (const settle of done) settle();
    const { last, notes } = this.log;
    const isBloated = this.#replacedBytes > Math.max(COMPACT_BYTES, this.#liveBytes);
    if (last.seq - notes.compacted <= COMPACT_EVERY && !isBloated) return;
    this.#replacedBytes = 0;
    await this.log.compact(last.seq - 1, last.seq - 1);
  }

  #count({ context }: Versions): void {
    for (const [name, number] of context) {
      const writer = writerOf(name);
      if (number > (this.#highest.get(writer) ?? 0)) this.#highest.set(writer, number);
    }
  }

  #index(key: string, versions: Versions, value: Uint8Array | undefined): void {
    this.#inDoubt.delete(key);
    this.#count(versions);
    const replaced = this.#sizes.get(key) ?? 0;
    this.#replacedBytes += replaced;
    this.#liveBytes += (value?.length ?? 0) - replaced;
    if (value === undefined) this.#sizes.delete(key);
    else this.#sizes.set(key, value.length);
    this.observe(versions.values);
    if (this.log.notes.extended === true) this.expiring.set(key, nextExpiry(versions));
    if (!isDeleted(versions)) this.deletions.delete(key);
    else if (!this.deletions.has(key)) this.deletions.set(key, this.runtime.monotonic());
    if (!isConflict(versions)) this.conflicts.delete(key);
    else if (!this.conflicts.has(key)) {
      this.conflicts.add(key);
      this.conflictCount++;
    }
    const leaf = leafOf(key);
    const before = this.#hashes.get(key);
    const after = value === undefined ? undefined : hashOf(key, value);
    const keys = this.#leaves.getOrInsertComputed(leaf, () => new Set());
    if (after === undefined) {
      this.#hashes.delete(key);
      keys.delete(key);
    } else {
      this.#hashes.set(key, after);
      keys.add(key);
    }
    this.#place(key, leaf, before, after);
  }

  #place(key: string, leaf: number, before: bigint | undefined, after: bigint | undefined): void {
    const owners = this.owners(key);
    if (!owners.includes(this.self)) {
      if (after === undefined) this.strays.delete(key);
      else this.strays.add(key);
      return;
    }
    for (const node of owners) {
      const tree = this.tree(node);
      if (before !== undefined) tree.toggle(leaf, before);
      if (after !== undefined) tree.toggle(leaf, after);
    }
  }
}
