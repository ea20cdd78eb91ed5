// A map of text with one rising revision, a history of its latest changes, and keys that expire. It has no clock: every
// backend that keeps its entries in memory is this store, with somebody who tells it the time.
//
//   write, expire ──▶ revision + 1 ──▶ entries
//                                 └──▶ history ──▶ changesAfter(revision), or a resync if that is no longer covered
import { LargeMap, popHeap, pushHeap, SortedKeys } from '@quorate/runtime/internal';
import type { Entry, EntryWrite, PublishResult, RemovedEntry, Snapshot, WatchEvent } from '../contract.js';

/** Everything that one revision changed. */
interface Change {
  readonly revision: number;
  readonly entries: readonly Entry[];
  readonly removed: readonly RemovedEntry[];
}

/** An entry with the time of its end, in milliseconds, if it has one. */
export interface StoredEntry extends Entry {
  readonly expiresAtMs?: number | undefined;
}

/** The end of a key, unless it was renewed. Keys with the same time end in the order in which they were noted. */
interface Expiry {
  readonly atMs: number;
  readonly key: string;
  readonly order: number;
}

const isEarlier = (one: Expiry, other: Expiry): boolean =>
  (one.atMs - other.atMs || one.order - other.order) < 0;

/** The changes that are remembered for watchers that resume. */
const HISTORY = 500;

/** The store. Times are in milliseconds, of one clock. */
export class RevisionStore {
  #revision = 0;
  readonly #entries = new LargeMap<StoredEntry>();
  readonly #keys = new SortedKeys();
  readonly #history: Change[] = [];
  /** A heap of keys by the time of their end. Entries of keys that were renewed are skipped. */
  readonly #expiring: Expiry[] = [];
  #expiries = 0;

  get revision(): number {
    return this.#revision;
  }

  find(key: string): StoredEntry | undefined {
    return this.#entries.get(key);
  }

  get(prefix: string): Snapshot {
    const entries = this.#keys.withPrefix(prefix).flatMap((key) => this.#entries.get(key) ?? []);
    return { revision: this.#revision, entries: entries.map(withoutTime) };
  }

  write(writes: readonly EntryWrite[], nowMs: number): PublishResult {
    for (const { key, ifRevision } of writes) {
      const revision = this.#entries.get(key)?.revision ?? 0;
      if (ifRevision !== undefined && ifRevision !== revision) return { state: 'conflict', key, revision };
    }
    const revision = ++this.#revision;
    const entries: Entry[] = [];
    const removed: RemovedEntry[] = [];
    for (const { key, value, ttlMs } of writes) {
      if (value === null) {
        this.#keys.delete(key);
        if (this.#entries.delete(key)) removed.push({ key, expired: false });
        continue;
      }
      const entry = { key, value, revision };
      this.#keys.add(key);
      this.#entries.set(key, ttlMs === undefined ? entry : { ...entry, expiresAtMs: nowMs + ttlMs });
      if (ttlMs !== undefined) this.#expireAt(nowMs + ttlMs, key);
      entries.push(entry);
    }
    this.#remember({ revision, entries, removed });
    return { state: 'published', revision };
  }

  renew(keys: readonly string[], ttlMs: number, nowMs: number): string[] {
    return keys.filter((key) => {
      const entry = this.#entries.get(key);
      if (entry === undefined) return false;
      if (entry.expiresAtMs === undefined || entry.expiresAtMs >= nowMs + ttlMs) return true;
      this.#entries.set(key, { ...entry, expiresAtMs: nowMs + ttlMs });
      this.#expireAt(nowMs + ttlMs, key);
      return true;
    });
  }

  /** Removes the entries whose time is over, as one change. Returns whether there were any. */
  expire(nowMs: number): boolean {
    const removed: RemovedEntry[] = [];
    for (let due = this.#expiring[0]; due !== undefined && due.atMs <= nowMs; due = this.#expiring[0]) {
      const { atMs, key } = due;
      popHeap(this.#expiring, isEarlier);
      if (this.#entries.get(key)?.expiresAtMs !== atMs) continue;
      this.#entries.delete(key);
      this.#keys.delete(key);
      removed.push({ key, expired: true });
    }
    if (removed.length === 0) return false;
    this.#remember({ revision: ++this.#revision, entries: [], removed });
    return true;
  }

  /** No later than {@link RevisionStore.nextExpiryMs}, and free: it does not look for keys that were renewed. */
  get earliestExpiryMs(): number {
    return this.#expiring[0]?.atMs ?? Number.POSITIVE_INFINITY;
  }

  /** The time at which {@link RevisionStore.expire} may have something to do. */
  nextExpiryMs(): number | undefined {
    for (let next = this.#expiring[0]; next !== undefined; next = this.#expiring[0]) {
      if (this.#entries.get(next.key)?.expiresAtMs === next.atMs) return next.atMs;
      popHeap(this.#expiring, isEarlier);
    }
    return undefined;
  }

  /** The changes after the revision `after`, for a watcher that has seen everything before. */
  changesAfter(prefix: string, after: number): readonly WatchEvent[] {
    const covered = (this.#history[0]?.revision ?? this.#revision + 1) - 1;
    if (after < covered || after > this.#revision) return [{ type: 'resync', ...this.get(prefix) }];
    const events: WatchEvent[] = [];
    for (const { revision, entries, removed } of this.#history.slice(after - covered)) {
      const event = {
        type: 'change' as const,
        revision,
        entries: entries.filter(({ key }) => key.startsWith(prefix)),
        removed: removed.filter(({ key }) => key.startsWith(prefix)),
      };
      if (event.entries.length + event.removed.length > 0) events.push(event);
    }
    return events;
  }

  /** The whole state, for a snapshot. Watchers of a restored store resync. */
  dump(): { readonly revision: number; readonly entries: readonly StoredEntry[] } {
    return { revision: this.#revision, entries: this.#entries.values() };
  }

  /** Adds a part of a snapshot to a new store. */
  load(revision: number, entries: readonly StoredEntry[]): void {
    this.#revision = revision;
    for (const entry of entries) {
      const { key, expiresAtMs } = entry;
      this.#entries.set(key, entry);
      this.#keys.add(key);
      if (expiresAtMs !== undefined) this.#expireAt(expiresAtMs, key);
    }
  }

  #remember(change: Change): void {
    this.#history.push(change);
    // In large steps, because each one copies the rest.
    if (this.#history.length >= 2 * HISTORY) this.#history.splice(0, HISTORY);
  }

  #expireAt(atMs: number, key: string): void {
    pushHeap(this.#expiring, { atMs, key, order: this.#expiries++ }, isEarlier);
  }
}

function withoutTime({ key, value, revision }: StoredEntry): Entry {
  return { key, value, revision };
}
