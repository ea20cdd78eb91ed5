import { countBelow } from '@quorate/runtime/internal';
import type { KvItem } from '../core/kv-format.js';

/**
 * A place among the changes of a store, the same on every node. Keys also expire between commands, so it has the index
 * of the last command and the replicated time.
 */
export interface KvPlace {
  /** The index of the last command. */
  readonly index: number;
  /** Replicated time, in milliseconds since the Unix epoch. */
  readonly timeMs: number;
}

/** A change of a key. The changes of one transaction, and keys that expire together, have the same place. */
export interface KvChange extends KvPlace {
  /** The key that changed. */
  readonly key: string;
  /** Undefined if the key was deleted or has expired. */
  readonly item: KvItem | undefined;
  /** Only if it has expired: the item that it had. */
  readonly expired?: KvItem;
}

/** The recent changes of a node, as the query `changes` finds them. */
export interface KvRecent {
  /** The present place. Undefined from the installation of a snapshot until the next command. */
  readonly present: KvPlace | undefined;
  /** The changes behind the place that was asked for; undefined if some of them are no longer kept. */
  readonly changes: readonly KvChange[] | undefined;
  /** Calls `listen` once, when the node next applies something. Returns a function that cancels this. */
  onNext(listen: () => void): () => void;
}

/** At least this many changes are kept, unless they have more than this many bytes. */
const KEPT_CHANGES = 10_000;
const KEPT_BYTES = 8 * 1024 * 1024;

const compare = (a: KvPlace, b: KvPlace): number => a.index - b.index || a.timeMs - b.timeMs;
const bytesOf = ({ key, item, expired }: KvChange): number =>
  key.length + ((item ?? expired)?.value.length ?? 0);

/** Keeps the last changes in memory, so that a watcher can go on behind a place. */
export class KvHistory {
  #changes: KvChange[] = [];
  #bytes = 0;
  /** Every change behind this place is kept. Undefined while it is not known where a snapshot ended. */
  #floor: KvPlace | undefined = { index: 0, timeMs: 0 };
  #index = 0;
  #timeMs = 0;
  readonly #listeners = new Set<() => void>();

  /** Notes that a command is about to be applied. */
  reach(index: number, timeMs: number): void {
    this.#index = index;
    this.#timeMs = timeMs;
    this.#floor ??= { index, timeMs };
  }

  /** Notes a change of the present command. */
  written(key: string, item: KvItem | undefined): void {
    this.#add({ index: this.#index, timeMs: this.#timeMs, key, item });
  }

  expired(key: string, expired: KvItem, atMs: number): void {
    this.#timeMs = atMs;
    if (this.#floor !== undefined)
      this.#add({ index: this.#index, timeMs: atMs, key, item: undefined, expired });
  }

  /** Forgets everything, because a snapshot has replaced the state. */
  clear(): void {
    [this.#changes, this.#bytes, this.#floor] = [[], 0, undefined];
    this.notify();
  }

  /** Wakes the watchers. */
  notify(): void {
    if (this.#listeners.size === 0) return;
    const listeners = [...this.#listeners];
    this.#listeners.clear();
    for (const listen of listeners) listen();
  }

  /** About `limit` changes behind a place. The changes of one place stay together. */
  after(place: KvPlace | undefined, limit: number): KvRecent {
    const all = this.#changes;
    let changes: KvChange[] | undefined;
    if (place !== undefined && this.#floor !== undefined && compare(place, this.#floor) >= 0) {
      const start = countBelow(all, (change) => compare(change, place) <= 0);
      const last = all[start + limit - 1];
      changes = all.slice(start, last && countBelow(all, (change) => compare(change, last) <= 0));
    }
    return {
      present: this.#floor && { index: this.#index, timeMs: this.#timeMs },
      changes,
      onNext: (listen) => {
        this.#listeners.add(listen);
        return () => void this.#listeners.delete(listen);
      },
    };
  }

  #add(change: KvChange): void {
    this.#changes.push(change);
    this.#bytes += bytesOf(change);
    if (this.#changes.length < 2 * KEPT_CHANGES && this.#bytes < 2 * KEPT_BYTES) return;
    let dropped = 0;
    for (const one of this.#changes) {
      if (this.#changes.length - dropped <= KEPT_CHANGES && this.#bytes <= KEPT_BYTES) break;
      this.#floor = { index: one.index, timeMs: one.timeMs };
      this.#bytes -= bytesOf(one);
      dropped++;
    }
    this.#changes = this.#changes.slice(dropped);
  }
}
