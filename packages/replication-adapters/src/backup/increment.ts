/** Finds out whether a store continues a series, and what it has deleted since. Reads indexes, and no values. */
import type { Entry, ReplicaStore, StoredLog } from '@quorate/replication-adapters';
import { LargeMap } from '@quorate/runtime/internal';
import { digestOf, type Point } from '../core/backup-format.js';
import { notesOf } from '../log/notes.js';
import { placeOfFile, readIndex, readPoint, type Saved, type Series } from './series.js';
import { type BackupStorage, PAGE_BYTES } from './storage.js';

/** Each fence makes the names of files longer. */
const MAX_FENCE = 50;

type End = Pick<Entry, 'epoch' | 'seq' | 'hash'>;

/** The backups that a snapshot follows. */
export interface Predecessors {
  readonly latest: Saved | undefined;
  /** The highest place of any backup. New entries come after it, so that a position names only one state. */
  readonly lastSeq: number;
}

/** A series that can be continued. */
export interface Begun {
  readonly series: Series;
  /** Its last point, if it has one. */
  readonly point: Point | undefined;
  /** The name and the last entry of its last chunk. */
  readonly previous: string;
  readonly end: End;
}

/**
 * The end of a series, if none of its files is missing and the store still has the log that it copied. `isChained` says
 * whether the hash of an entry covers all before it, which does not hold for a snapshot.
 */
export async function continued(
  storage: BackupStorage,
  series: Series | undefined,
  {
    store,
    head,
    isChained,
  }: { readonly store: ReplicaStore; readonly head: StoredLog; readonly isChained: boolean },
): Promise<Begun | undefined> {
  const [file, pointFile] = [series?.chunks.at(-1), series?.points.at(-1)];
  if (series === undefined || file === undefined || series.fence >= MAX_FENCE) return undefined;
  const point = pointFile === undefined ? undefined : await readPoint(storage, pointFile);
  const listed = series.chunks.filter((chunk) => placeOfFile(chunk) < (point?.seq ?? 0)).length;
  if (listed !== (point?.chunks ?? listed)) return undefined;
  const { name, end } = await readIndex(storage, series, file);
  if (end === undefined || !(await isInLog(store, end))) return undefined;
  // If the store has compacted the last entry, a place proves nothing: a new disk has the same places.
  const { stamp } = notesOf(head);
  const isSameStore =
    point?.seq === end.seq &&
    point.stamp !== undefined &&
    point.stamp.life === stamp?.life &&
    point.stamp.count <= stamp.count;
  const isProven = isChained && (isSameStore || (await store.at(end.seq))?.hash === end.hash);
  if (!isProven && !(await hasAllOf(storage, series, store, end.seq))) return undefined;
  return { series, point, previous: name, end };
}

/** Whether the store's log still leads through an entry. */
export async function isInLog(store: ReplicaStore, { epoch, seq, hash }: End): Promise<boolean> {
  const stored = await store.at(seq);
  // The entry itself may have been replaced and removed; the mark of its epoch never is.
  const same = stored?.epoch === epoch && (stored.seq !== seq || stored.hash === hash);
  return same && ((await store.load()).last?.seq ?? 0) >= seq;
}

/** Whether a series has every entry that the store has up to `end`. */
async function hasAllOf(
  storage: BackupStorage,
  series: Series,
  store: ReplicaStore,
  end: number,
): Promise<boolean> {
  const saved = new LargeMap<true>();
  for (const file of series.chunks)
    for (const [, , digest] of (await readIndex(storage, series, file)).entries) saved.set(digest, true);
  for await (const page of pagesTo(store, end))
    if (page.some((entry) => entry.seq <= end && !saved.has(digestOf(entry)))) return false;
  return true;
}

/**
 * The keys that a series has and the store has no more, with their last places in the series. A store forgets a deletion
 * once every node has it, so the entries written since would not tell, and the key would come back to life.
 */
export async function deletedSince(
  storage: BackupStorage,
  { series, point, end }: Begun,
  store: ReplicaStore,
  reaped: number,
): Promise<Map<string, number>> {
  if (point?.consensus !== true && reaped <= (point?.reaped ?? 0)) return new Map(point?.deleted);
  return goneFrom(storage, series, store, { end: end.seq, reaped });
}

/**
 * The keys of a series, which reaches to `end`, whose entries are not in the store any more, each with the last such place.
 * Deletions up to `reaped` may be missing in the series. So a key's last entry up to there counts even if the key was written
 * again later: a restore to a place before that write would bring the deleted value back.
 */
export async function goneFrom(
  storage: BackupStorage,
  series: Series,
  store: ReplicaStore,
  { end, reaped }: { readonly end: number; readonly reaped: number },
): Promise<Map<string, number>> {
  const [early, late] = [new LargeMap<number>(), new LargeMap<number>()];
  for (const file of series.chunks) {
    for (const [key, seq, , hasValue] of (await readIndex(storage, series, file)).entries) {
      const places = seq <= reaped ? early : late;
      if (hasValue && key !== '') places.set(key, seq);
      else places.delete(key);
    }
  }
  for await (const page of pagesTo(store, end))
    for (const { key, seq } of page)
      for (const places of [early, late]) if (places.get(key) === seq) places.delete(key);
  return new Map(
    [early, late].flatMap((places) => places.keys().map((key) => [key, places.get(key) ?? 0] as const)),
  );
}

/** The last entry of each key in a series, unless that is a deletion. */
export async function savedKeys(
  storage: BackupStorage,
  series: Series,
): Promise<LargeMap<{ readonly seq: number; readonly digest: string }>> {
  const saved = new LargeMap<{ readonly seq: number; readonly digest: string }>();
  for (const file of series.chunks) {
    for (const [key, seq, digest, hasValue] of (await readIndex(storage, series, file)).entries) {
      if (hasValue && key !== '') saved.set(key, { seq, digest });
      else saved.delete(key);
    }
  }
  return saved;
}

async function* pagesTo(store: ReplicaStore, end: number): AsyncGenerator<readonly Entry[]> {
  for (let after = 0; after < end;) {
    const page = await store.read(after, PAGE_BYTES);
    yield page;
    after = page.at(-1)?.seq ?? end;
  }
}
