/** Copies the entries of a store into the chunks of a series, while the store is written and compacted. */
import type { Entry, ReplicaStore, StoredLog } from '@quorate/replication-adapters';
import { encodeChunk, encodeIndex, indexOf, nameOfChunk, type Point } from '../core/backup-format.js';
import { continues } from '../core/position.js';
import { type LogNotes, notesOf } from '../log/notes.js';
import { type Begun, deletedSince, goneFrom, isInLog } from './increment.js';
import { indexFileOf, listSeries, unlessCorrupt } from './series.js';
import { checkWhole, isContinuation } from './source.js';
import { type BackupStorage, PAGE_BYTES } from './storage.js';

/** A smaller chunk is not worth the request for an index. */
const INDEXED_BYTES = 4 * 1024;

/** The source and the destination of a copy. */
export interface Copy {
  readonly store: ReplicaStore;
  /** The head of the store at the start. The copy reaches at least its last entry. */
  readonly head: StoredLog;
  readonly storage: BackupStorage;
  readonly series: string;
  readonly begun: Begun | undefined;
  readonly fileOf: (place: number, ending: string) => string;
}

/** The end of a copy, with the store's notes at that time. */
export type Copied = Pick<Point, 'epoch' | 'seq' | 'chunk' | 'deleted'> & {
  readonly chunks: number;
  readonly notes: LogNotes;
};

/** Returns undefined if the store's history changed meanwhile, or the series is damaged. */
export async function copyEntries(
  { store, head: start, storage, series, begun, fileOf }: Copy,
  {
    signal,
    onProgress,
  }: {
    readonly signal?: AbortSignal;
    readonly onProgress?: (progress: {
      readonly seq: number;
      readonly last: number;
      readonly bytes: number;
    }) => void;
  },
): Promise<Copied | undefined> {
  const { reaped } = notesOf(start);
  const target = start.last?.seq ?? 0;
  let before = start;
  let [after, previous, chunks] = [
    begun?.end.seq ?? 0,
    begun?.previous ?? '',
    begun?.series.chunks.length ?? 0,
  ];
  let copied = begun?.end;
  let deleted =
    begun === undefined
      ? new Map<string, number>()
      : await unlessCorrupt(deletedSince(storage, begun, store, reaped));
  /** Whether the store has forgotten deletions ahead of what was read, since the series was last compared with it. */
  let deletions: 'read' | 'missed' | 'compared' = 'read';
  let ahead: Promise<readonly Entry[]> | undefined;
  while (deleted !== undefined) {
    signal?.throwIfAborted();
    const entries = await (ahead ?? store.read(after, PAGE_BYTES));
    const end = entries.at(-1);
    // The store reads the next page while this one is encoded and stored.
    ahead = end !== undefined && end.seq < target ? store.read(end.seq, PAGE_BYTES) : undefined;
    ahead?.catch(() => undefined);
    // A fail-over took back what was copied, so these entries do not follow it.
    if (copied !== undefined && !(await isInLog(store, copied))) return undefined;
    // Loaded before the file is written, or a slow storage would chase compaction for ever.
    const head = await store.load();
    if (!isContinuation(before, head)) return undefined;
    checkWhole((before = head));
    const notes = notesOf(head);
    if (deletions === 'read' && after > 0 && notes.reaped > Math.max(reaped, after)) deletions = 'missed';
    if (end !== undefined) {
      const [file, bytes] = [fileOf(after, 'chunk'), encodeChunk({ previous, after, entries })];
      await storage.put(file, bytes);
      [after, previous, copied, chunks] = [end.seq, nameOfChunk(bytes), end, chunks + 1];
      if (bytes.length >= INDEXED_BYTES)
        await storage.put(indexFileOf(file), encodeIndex(indexOf(previous, entries)));
      // A place before a key's new entry can still be restored, unless the log is compacted up to that entry.
      for (const { key, seq } of entries) if (seq <= notes.compacted) deleted.delete(key);
      onProgress?.({ seq: after, last: Math.max(target, after), bytes: bytes.length });
    }
    // Entries may have been removed while this read, because later ones replaced them: those must be read too.
    if (after < Math.min(target, head.last?.seq ?? 0) || after < notes.compacted) continue;
    // A page of the store may end inside a transaction.
    if (continues(copied) && after < (head.last?.seq ?? 0)) continue;
    if (deletions !== 'missed')
      return { epoch: copied?.epoch ?? 0, seq: after, chunk: previous, chunks, deleted: [...deleted], notes };
    const written = (await listSeries(storage)).find(({ id }) => id === series);
    // Some of these keys may have been replaced meanwhile, so the loop reads on.
    deleted =
      written &&
      (await unlessCorrupt(goneFrom(storage, written, store, { end: after, reaped: notes.reaped })));
    deletions = 'compared';
  }
  return undefined;
}
