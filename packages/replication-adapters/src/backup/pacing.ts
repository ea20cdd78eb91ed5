/** Splits work on all keys into time slices, so that a node that is backed up goes on sending heartbeats. */
import { type Entry, memoryStore, type ReplicaStore, type StoredHead } from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { paced, popHeap, pushHeap, TimeSlice } from '@quorate/runtime/internal';

/** The most entries in a page of a store, and so in a chunk, which is encoded and decoded in one turn. */
const PAGE_ENTRIES = 4_096;
const MIN_PAGE_BYTES = 131_072;
/** How many items are visited between two readings of the clock. */
const BATCH_ITEMS = 128;

const bytesOf = (page: readonly Entry[]): number =>
  page.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);

/** The same store, with pages of a limited number of entries. Its reads wait when the event loop is due a turn. */
export function pacedStore(store: ReplicaStore, runtime: Runtime): ReplicaStore {
  const slice = new TimeSlice(runtime);
  // Follows the size of the entries, so that the store does not read many more than a page takes. A short read finds it out.
  let pageBytes: number | undefined;
  const read = async (after: number, maxBytes: number): Promise<readonly Entry[]> => {
    await slice.pause();
    const page = (await store.read(after, maxBytes)).slice(0, PAGE_ENTRIES);
    pageBytes = Math.max(
      MIN_PAGE_BYTES,
      Math.ceil((bytesOf(page) * PAGE_ENTRIES) / Math.max(1, page.length)),
    );
    return page;
  };
  return {
    load: () => store.load(),
    at: (seq) => store.at(seq),
    append: (...call) => store.append(...call),
    truncate: (...call) => store.truncate(...call),
    compact: (...call) => store.compact(...call),
    async get(key) {
      await slice.pause();
      return store.get(key);
    },
    async read(after, maxBytes) {
      if (pageBytes === undefined) {
        const first = await read(after, Math.min(maxBytes, MIN_PAGE_BYTES));
        if (bytesOf(first) < MIN_PAGE_BYTES) return first;
      }
      return read(after, Math.min(maxBytes, pageBytes ?? maxBytes));
    },
  };
}

/** The items in short lists, between which the event loop gets its turns. */
export function batches<T>(
  runtime: Runtime,
  items: Iterable<T>,
  size = BATCH_ITEMS,
): AsyncIterable<readonly T[]> {
  return paced(runtime, batchesOf(items, size));
}

/** Calls `visit` for each item. */
export async function each<T>(runtime: Runtime, items: Iterable<T>, visit: (item: T) => void): Promise<void> {
  for await (const batch of batches(runtime, items)) for (const item of batch) visit(item);
}

/** Like `Array.prototype.find`. */
export async function find<T>(
  runtime: Runtime,
  items: Iterable<T>,
  holds: (item: T) => boolean,
): Promise<T | undefined> {
  for await (const batch of batches(runtime, items)) {
    const found = batch.find(holds);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** The items by rising rank. Items of the same rank keep their order. */
export async function sortedBy<T>(
  runtime: Runtime,
  items: Iterable<T>,
  rankOf: (item: T) => number,
): Promise<T[]> {
  const sorted: T[] = [];
  const runs: T[][] = [];
  for await (const batch of batches(runtime, items, PAGE_ENTRIES))
    runs.push(batch.toSorted((a, b) => rankOf(a) - rankOf(b)));
  await each(runtime, merged(runs, rankOf), (item) => sorted.push(item));
  return sorted;
}

function* merged<T>(runs: readonly (readonly T[])[], rankOf: (item: T) => number): Generator<T> {
  interface Cursor {
    readonly run: number;
    at: number;
    rank: number;
  }
  const heap: Cursor[] = [];
  const isBefore = (a: Cursor, b: Cursor): boolean => (a.rank - b.rank || a.run - b.run) < 0;
  for (const [run, items] of runs.entries())
    pushHeap(heap, { run, at: 0, rank: rankOf(items[0] as T) }, isBefore);
  for (let cursor = heap[0]; cursor !== undefined; cursor = heap[0]) {
    popHeap(heap, isBefore);
    const items = runs[cursor.run] ?? [];
    yield items[cursor.at++] as T;
    if (cursor.at === items.length) continue;
    cursor.rank = rankOf(items[cursor.at] as T);
    pushHeap(heap, cursor, isBefore);
  }
}

function* batchesOf<T>(items: Iterable<T>, size: number): Generator<T[]> {
  let batch: T[] = [];
  for (const item of items) {
    if (batch.push(item) < size) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}

/** A store in memory with these entries, which are in order. */
export async function storeOf(
  runtime: Runtime,
  head: StoredHead,
  entries: Iterable<Entry>,
): Promise<ReplicaStore> {
  const store = memoryStore();
  await store.append(head, 0, []);
  let after = 0;
  for await (const batch of batches(runtime, entries)) {
    await store.append(head, after, batch);
    after = batch.at(-1)?.seq ?? after;
  }
  return pacedStore(store, runtime);
}
