import type { AppliedCommand, ResultCodec, StateMachine } from '@quorate/replicated-log';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { LargeMap, SortedSet } from '@quorate/runtime/internal';
import { ChunkReader } from '../chunks.js';
import {
  decodeKvCommand,
  decodeKvItems,
  decodeKvResult,
  decodeKvTransaction,
  encodeKvItems,
  encodeKvResult,
  isKvTransaction,
  type KvCommand,
  type KvItem,
  type KvResult,
} from '../core/kv-format.js';
import { later } from '../core/replicated-time.js';
import { type KvEvent, KvFeed } from './feed.js';
import { KvHistory, type KvPlace, type KvRecent } from './history.js';
import { KeyOrder } from './key-order.js';

/** A query to a {@link KvMachine}. */
export type KvQuery =
  | { readonly type: 'get'; readonly key: string }
  /** The first keys that begin with `prefix`. The cost does not grow with the store. */
  | {
      readonly type: 'list';
      readonly prefix: string;
      /** Only keys after this one. */
      readonly after?: string;
      readonly limit: number;
    }
  /** Those of the keys that exist, in the given order. */
  | { readonly type: 'get-many'; readonly keys: readonly string[] }
  /** The first keys from `from` on, in the order of their bytes in UTF-8. The cost does not grow with the store. */
  | { readonly type: 'range'; readonly from: string; readonly limit: number }
  /** The whole state of this moment, as a {@link KvAllAnswer}. */
  | { readonly type: 'all' }
  /** About `limit` changes behind a place, as a {@link KvChangesAnswer}. */
  | { readonly type: 'changes'; readonly after?: KvPlace; readonly limit: number };

/** The answer: the keys that were asked for, of a `list` in the order of their UTF-16 code units. */
export type KvAnswer = readonly (readonly [key: string, item: KvItem])[];

/** The answer to the query `changes`, which has no keys. */
export interface KvChangesAnswer extends KvAnswer {
  /** The changes that were asked for. */
  readonly recent?: KvRecent;
}

/** The answer to the query `all`, which has its keys in pages, so that a reader can let the event loop turn between them. */
export interface KvAllAnswer extends KvAnswer {
  /** In no particular order. Later writes do not show in them. They can be read once. */
  readonly pages: Iterable<KvAnswer>;
}

/** The time at which a key expires, unless it was written again. */
interface Expiry {
  readonly atMs: number;
  readonly key: string;
  /** Keys with the same time expire in the order in which they were noted. */
  readonly order: number;
}

const noExpiries = (): SortedSet<Expiry> => new SortedSet((a, b) => a.atMs - b.atMs || a.order - b.order);

const VERSION = 1;
const BLOCK_ITEMS = 256;
const BLOCK_BYTES = 1_048_576;
const MAX_BLOCK_BYTES = 1_073_741_824;

/**
 * A replicated map of strings to bytes, with versions, conditional writes and keys that expire by replicated time. Each
 * node needs its own instance.
 */
export class KvMachine implements StateMachine<KvResult, KvQuery, KvAnswer> {
  readonly results: ResultCodec<KvResult> = { encode: encodeKvResult, decode: decodeKvResult };
  #items = new LargeMap<KvItem>();
  #keys = new KeyOrder();
  #expiring = noExpiries();
  #expiries = 0;
  readonly #feed = new KvFeed();
  readonly #history = new KvHistory();

  /** Throws `MalformedBytesError` for bytes that are not a key-value write. */
  check(command: Uint8Array): void {
    if (isKvTransaction(command)) decodeKvTransaction(command);
    else decodeKvCommand(command);
  }

  apply(commands: readonly AppliedCommand[]): readonly KvResult[] {
    const results = commands.map((command) => {
      this.advance(command.timeMs);
      this.#history.reach(command.index, command.timeMs);
      return isKvTransaction(command.data)
        ? this.#transact(command)
        : this.#write(decodeKvCommand(command.data), command);
    });
    this.#history.notify();
    return results;
  }

  advance(timeMs: number): void {
    if ((this.nextTimeMs() ?? Number.POSITIVE_INFINITY) > timeMs) return;
    for (
      let due = this.#expiring.first;
      due !== undefined && due.atMs <= timeMs;
      due = this.#expiring.first
    ) {
      this.#expiring.delete(due);
      const { atMs, key } = due;
      const item = this.#items.get(key);
      if (item?.expiresAtMs !== atMs) continue;
      this.#remove(key);
      this.#history.expired(key, item, atMs);
    }
    this.#history.notify();
  }

  nextTimeMs(): number | undefined {
    return this.#expiring.first?.atMs;
  }

  query(query: KvQuery): KvAnswer {
    if (query.type === 'get') {
      const item = this.#items.get(query.key);
      return item === undefined ? [] : [[query.key, item]];
    }
    if (query.type === 'get-many') return this.#itemsOf(query.keys);
    if (query.type === 'range') return this.#itemsOf(this.#keys.range(query.from, query.limit));
    if (query.type === 'all') return Object.assign([], { pages: this.#freeze() });
    if (query.type === 'changes')
      return Object.assign([], { recent: this.#history.after(query.after, query.limit) });
    // A caller without types may have left the limit out.
    const limit = (query.limit as number | undefined) ?? Number.POSITIVE_INFINITY;
    return this.#itemsOf(this.#keys.list(query.prefix, query.after, Math.floor(limit)));
  }

  /**
   * The changes that this node applies from now on, below a prefix. A slow reader gets the latest change of each
   * key. `reset`: a snapshot replaced the state, and changes may have been missed; read again.
   */
  watch(prefix = ''): AsyncIterable<KvEvent> {
    return this.#feed.watch(prefix);
  }

  async *snapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    const items = this.#freeze();
    yield new ByteWriter(1).u8(VERSION).finish();
    for (const page of items) {
      const block = encodeKvItems(page);
      yield new ByteWriter(4).u32(block.length).finish();
      yield await Promise.resolve(block);
    }
    yield new ByteWriter(4).u32(0).finish();
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new ChunkReader(chunks);
    const version = new ByteReader(await reader.take(1));
    if (version.u8() !== VERSION) version.fail('a key-value store of an unknown version', 0);
    // Everything is built block by block, so that the end of a restore has no work that grows with the state.
    const [items, keys, expiring] = [new LargeMap<KvItem>(), new KeyOrder(), noExpiries()];
    for (;;) {
      const size = new ByteReader(await reader.take(4));
      const bytes = size.u32();
      if (bytes === 0) break;
      if (bytes > MAX_BLOCK_BYTES) size.fail(`a block of ${String(bytes)} bytes`, 0);
      for (const [key, item] of decodeKvItems(await reader.take(bytes))) {
        items.set(key, item);
        keys.add(key);
        if (item.expiresAtMs !== undefined)
          expiring.add({ atMs: item.expiresAtMs, key, order: this.#expiries++ });
      }
    }
    this.#items = items;
    this.#keys = keys;
    this.#expiring = expiring;
    this.#history.clear();
    this.#feed.publish({ type: 'reset' });
  }

  #itemsOf(keys: readonly string[]): KvAnswer {
    return keys.flatMap((key) => {
      const item = this.#items.get(key);
      return item === undefined ? [] : [[key, item] as const];
    });
  }

  /** The present items in pages. Items never change, so this only copies references, which V8 does in bulk. */
  #freeze(): Iterable<KvAnswer> {
    return pagesOf(this.#items.keys(), this.#items.values());
  }

  #remove(key: string): void {
    this.#items.delete(key);
    this.#keys.delete(key);
    this.#feed.publish({ type: 'delete', key });
  }

  /** All conditions are about the state before the transaction. */
  #transact(command: AppliedCommand): KvResult {
    const steps = decodeKvTransaction(command.data);
    const failed = steps.findIndex(
      ({ key, ifVersion }) => ifVersion !== undefined && ifVersion !== (this.#items.get(key)?.version ?? 0),
    );
    if (failed !== -1) return { applied: false, version: failed };
    for (const step of steps) {
      if (step.type !== 'check')
        this.#write({ ...step, ifVersion: this.#items.get(step.key)?.version ?? 0 }, command);
    }
    return { applied: true, version: command.index };
  }

  #write(command: KvCommand, { index, timeMs }: AppliedCommand): KvResult {
    const { key } = command;
    const version = this.#items.get(key)?.version ?? 0;
    if (command.ifVersion !== undefined && command.ifVersion !== version) return { applied: false, version };
    if (command.type === 'delete') {
      if (version !== 0) {
        this.#remove(key);
        this.#history.written(key, undefined);
      }
      return { applied: true, version: 0 };
    }
    const { ttlMs } = command;
    // A view would keep the whole message alive in which the entry came.
    const value = new Uint8Array(command.value);
    const item: KvItem =
      ttlMs === undefined
        ? { value, version: index }
        : { value, version: index, expiresAtMs: later(timeMs, ttlMs) };
    this.#items.set(key, item);
    if (version === 0) this.#keys.add(key);
    this.#history.written(key, item);
    if (item.expiresAtMs !== undefined)
      this.#expiring.add({ atMs: item.expiresAtMs, key, order: this.#expiries++ });
    this.#feed.publish({ type: 'put', key, item });
    return { applied: true, version: index };
  }
}

/** Pages are limited by size too: a block of a snapshot is read as a whole, and large values could make one too big to restore. */
function* pagesOf(keys: readonly string[], items: readonly KvItem[]): Generator<KvAnswer, void, undefined> {
  let page: KvAnswer[number][] = [];
  let bytes = 0;
  for (const [at, item] of items.entries()) {
    page.push([keys[at] ?? '', item]);
    bytes += item.value.length;
    if (page.length < BLOCK_ITEMS && bytes < BLOCK_BYTES) continue;
    yield page;
    [page, bytes] = [[], 0];
  }
  if (page.length > 0) yield page;
}
