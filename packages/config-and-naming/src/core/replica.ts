// Entries that all nodes keep, with nobody in charge: of two writes of one key, the later one stays, by hybrid logical time.
// Nodes that know the same writes have the same entries, in whatever order these arrived.
//
//   deleted and expired entries ──▶ their times are kept for a day, so that an older write does not bring them back
import { createHash } from 'node:crypto';
import type { EntryWrite, PublishResult } from '../contract.js';
import type { RevisionStore } from './revision-store.js';

/** A write as nodes send it to each other. */
export interface StampedWrite {
  readonly key: string;
  /** `null` if the entry was deleted or has expired. */
  readonly value: string | null;
  /** When it was written, as text of `formatHlc`, whose order is that of the times. */
  readonly at: string;
  /** How long the entry still has to live, in milliseconds. */
  readonly ttlMs?: number | undefined;
}

/** The entries of one node, with the times of their latest writes. */
export class Replica {
  readonly #store: RevisionStore;
  readonly #times = new Map<string, string>();

  constructor(store: RevisionStore) {
    this.#store = store;
  }

  /** Writes of this node, all made at one time. */
  publish(writes: readonly EntryWrite[], at: string, nowMs: number): PublishResult {
    const result = this.#store.write(writes, nowMs);
    if (result.state === 'published') for (const { key } of writes) this.#times.set(key, at);
    return result;
  }

  /** Heartbeats of this node. */
  renew(keys: readonly string[], ttlMs: number, at: string, nowMs: number): readonly string[] {
    const kept = this.#store.renew(keys, ttlMs, nowMs);
    for (const key of kept) this.#times.set(key, at);
    return kept;
  }

  /** Takes the writes of another node that are newer, as one change. */
  merge(writes: readonly StampedWrite[], nowMs: number): void {
    const changed = writes.filter(({ key, value, at, ttlMs }) => {
      if (at <= (this.#times.get(key) ?? '')) return false;
      this.#times.set(key, at);
      const entry = this.#store.find(key);
      if (entry === undefined) return value !== null;
      const isHeartbeat = entry.value === value && entry.expiresAtMs !== undefined && ttlMs !== undefined;
      if (isHeartbeat) this.#store.renew([key], ttlMs, nowMs);
      return !isHeartbeat;
    });
    if (changed.length > 0) this.#store.write(changed, nowMs);
  }

  /** Everything that this node knows about the given keys, or about all. */
  writes(nowMs: number, keys: Iterable<string> = this.#times.keys()): StampedWrite[] {
    return [...keys].map((key) => {
      const { value = null, expiresAtMs } = this.#store.find(key) ?? {};
      const at = this.#times.get(key) ?? '';
      return expiresAtMs === undefined
        ? { key, value, at }
        : { key, value, at, ttlMs: Math.max(1, Math.ceil(expiresAtMs - nowMs)) };
    });
  }

  /** Equal on nodes with the same lasting entries. Those that expire are left out: heartbeats repeat them anyway. */
  digest(): string {
    const hash = createHash('sha256');
    const lasting = [...this.#times.keys()].filter((key) => {
      const entry = this.#store.find(key);
      return entry !== undefined && entry.expiresAtMs === undefined;
    });
    for (const key of lasting.sort()) hash.update(`${key}\n${String(this.#times.get(key))}\n`);
    return hash.digest('base64');
  }

  /** Forgets entries that were deleted or have expired before a time. */
  forget(before: string): void {
    for (const [key, at] of this.#times)
      if (at < before && this.#store.find(key) === undefined) this.#times.delete(key);
  }
}
