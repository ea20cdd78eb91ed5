import { integerOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import type { Entry, ReplicaStore } from '@quorate/replication-adapters';
import { boundedStore } from '../stores/bounded-store.js';
import { encodeChunk, encodePoint, nameOfChunk } from '../core/backup-format.js';
import { continues, formatToken } from '../core/position.js';
import { notesOf } from '../log/notes.js';
import { UnknownOptions } from '../support/unknown-options.js';
import { isLog, type NodeData, snapshotOf } from './consensus.js';
import { listSeries, readChunk, readPoint, type Series } from './series.js';
import { checkGroup, checkWhole, hasAllOf, incomplete, isContinuation } from './source.js';
import { BACKUP_TIMEOUT_MS, type BackupStorage, boundedStorage } from './storage.js';

const CHUNK_BYTES = 4 * 1024 * 1024;
/** How often a backup begins when the history of its store changes under it. */
const ATTEMPTS = 5;

/** A backup that can be restored. */
export interface BackupPoint {
  /** The full backup that it belongs to, by the time at which that began. */
  readonly series: string;
  /** The place in the log, as in the tokens of writes: `restore` takes it as `to`. */
  readonly position: string;
  /** The wall clock when the backup ended. */
  readonly at: Date;
}

/** Options of {@link backup}. */
export interface BackupOptions {
  /**
   * Copies everything, instead of only what was written since the last backup.
   * @defaultValue false, but the first backup is always full
   */
  readonly full?: boolean;
  /** Ends the backup early. The next one continues where it stopped. */
  readonly signal?: AbortSignal;
  /** Called after each file. */
  readonly onProgress?: (progress: {
    /** Entries up to here are saved, of those up to `last`. */
    readonly seq: number;
    readonly last: number;
    readonly bytes: number;
  }) => void;
  /**
   * The deadline of each call to the store and to the storage, in milliseconds.
   * @defaultValue 120_000
   */
  readonly timeoutMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/**
 * Backs up a node's copy while it is in use. The result has every write that was in the store when the call began, and
 * is the state of one moment, except that it can have a key that was deleted while the backup ran. Make one backup at a
 * time for each storage.
 *
 * Only writes since the last backup are copied. If the store no longer continues that one, as after a fail-over or
 * on a new disk, this one is full. A
 * backup that was interrupted, also by a crash, is continued by the next call.
 *
 * The backup of a replicated log is exactly the state of one moment, with every write that any node acknowledged before
 * the call. It needs a majority, and rejects with the log's error otherwise.
 * @throws BackupError if the store is not completely filled or of another group, or the last backup is corrupt
 */
export async function backup(
  data: NodeData,
  storage: BackupStorage,
  options: BackupOptions = {},
): Promise<BackupPoint> {
  optionNames('options', options, {
    full: true,
    signal: true,
    onProgress: true,
    timeoutMs: true,
    runtime: true,
  });
  const { timeoutMs = BACKUP_TIMEOUT_MS, runtime = systemRuntime } = options;
  const bounded = boundedStorage(storage, runtime, timeoutMs);
  const store = isLog(data)
    ? await snapshotOf(data, () => runtime.now())
    : boundedStore(data, runtime, timeoutMs);
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const point = await copy(
      store,
      bounded,
      isLog(data),
      attempt === 0 ? options : { ...options, full: true },
    );
    if (point !== undefined) return point;
  }
  throw incomplete(`changed its history during each of ${String(ATTEMPTS)} attempts`);
}

/** One attempt at a backup. Returns undefined if the store's history changed meanwhile. */
async function copy(
  store: ReplicaStore,
  storage: BackupStorage,
  consensus: boolean,
  { full = false, signal, onProgress, runtime = systemRuntime }: BackupOptions,
): Promise<BackupPoint | undefined> {
  const start = await store.load();
  const { reaped, lineage } = notesOf(start);
  checkWhole(start);
  const all = await listSeries(storage);
  if (!consensus) await checkGroup(start, storage, all);
  const begun = full ? undefined : await continued(store, storage, all.at(-1), consensus);
  let before = start;
  const series = begun?.series ?? (await nameOfNewSeries(storage, runtime.now()));
  let { after, previous } = begun ?? { after: 0, previous: '' };
  let copied = begun?.end;
  const target = start.last?.seq ?? 0;
  let deleted = begun === undefined ? new Map() : await deletedSince(store, storage, begun, reaped);
  /** Whether the store has forgotten deletions from before the call, ahead of what was read. */
  let deletions: 'read' | 'missed' | 'compared' = 'read';
  let ahead: Promise<readonly Entry[]> | undefined;
  for (;;) {
    signal?.throwIfAborted();
    const entries = await (ahead ?? store.read(after, CHUNK_BYTES));
    const end = entries.at(-1);
    // The store reads the next page while this one is encoded and stored.
    ahead = end !== undefined && end.seq < target ? store.read(end.seq, CHUNK_BYTES) : undefined;
    ahead?.catch(() => undefined);
    // A fail-over took back what was copied, so these entries do not follow it.
    if (copied !== undefined && !(await isInLog(store, copied))) return undefined;
    // Loaded before the file is written, or a slow storage would chase compaction for ever.
    const head = await store.load();
    if (!isContinuation(before, head)) return undefined;
    checkWhole((before = head));
    const notes = notesOf(head);
    if (deletions === 'read' && after > 0 && after < target && notes.reaped > Math.max(reaped, after))
      deletions = 'missed';
    if (end !== undefined) {
      const bytes = encodeChunk({ previous, after, entries });
      await storage.put(`${series}/${String(after)}.chunk`, bytes);
      [after, previous, copied] = [end.seq, nameOfChunk(bytes), end];
      for (const { key } of entries) deleted.delete(key);
      onProgress?.({ seq: after, last: Math.max(target, after), bytes: bytes.length });
    }
    // Entries may have been removed while this read, because later ones replaced them: those must be read too.
    if (after < Math.min(target, head.last?.seq ?? 0) || after < notes.compacted) continue;
    // A page of the store may end inside a transaction.
    if (continues(copied) && after < (head.last?.seq ?? 0)) continue;
    if (deletions === 'missed') {
      const files = (await listSeries(storage)).find(({ id }) => id === series);
      deleted = await goneFrom(store, storage, files?.chunks ?? [], after);
      deletions = 'compared';
      // Some of these keys may have been replaced meanwhile.
      continue;
    }
    const epoch = copied?.epoch ?? 0;
    const atMs = runtime.now();
    const point = {
      epoch,
      seq: after,
      chunk: previous,
      exactFrom: notes.compacted,
      atMs,
      causal: notes.causal !== undefined,
      consensus,
      origin: lineage?.origin?.id,
      reaped,
      deleted: [...deleted],
    };
    await storage.put(`${series}/${String(after)}.point`, encodePoint(point));
    return { series, position: formatToken(point), at: new Date(atMs) };
  }
}

/** A series that can be continued. */
interface Begun {
  readonly series: string;
  readonly files: Series;
  /** The place and the name of its last chunk. */
  readonly after: number;
  readonly previous: string;
  readonly end: Entry;
}

/**
 * The keys that a series has and the store has no more, with their last places in the series. A store forgets a deletion
 * once every node has it, so the entries written since would not tell, and the key would come back to life.
 */
async function deletedSince(
  store: ReplicaStore,
  storage: BackupStorage,
  { files, after: end }: Begun,
  reaped: number,
): Promise<Map<string, number>> {
  const last = files.points.at(-1);
  const point = last === undefined ? undefined : await readPoint(storage, last);
  if (point?.consensus !== true && reaped <= (point?.reaped ?? 0)) return new Map(point?.deleted);
  return goneFrom(store, storage, files.chunks, end);
}

/** The keys whose last entries in the chunks, which reach to `end`, are not in the store. Reads all of both. */
async function goneFrom(
  store: ReplicaStore,
  storage: BackupStorage,
  chunks: readonly string[],
  end: number,
): Promise<Map<string, number>> {
  const copied = new Map<string, number>();
  for (const file of chunks) {
    for (const { key, seq, value } of (await readChunk(storage, file)).chunk.entries) {
      if (value === undefined) copied.delete(key);
      else copied.set(key, seq);
    }
  }
  for (let after = 0; after < end;) {
    const page = await store.read(after, CHUNK_BYTES);
    for (const { key, seq } of page) if (copied.get(key) === seq) copied.delete(key);
    after = page.at(-1)?.seq ?? end;
  }
  return copied;
}

/** The end of the last series, if the store still has the log that it copied. */
async function continued(
  store: ReplicaStore,
  storage: BackupStorage,
  last: Series | undefined,
  consensus: boolean,
): Promise<Begun | undefined> {
  const file = last?.chunks.at(-1);
  if (last === undefined || file === undefined) return undefined;
  const { chunk, name } = await readChunk(storage, file);
  const end = chunk.entries.at(-1);
  if (end === undefined || !(await isInLog(store, end))) return undefined;
  // The hash of the last entry covers all before it. If the store has compacted that entry, a place proves nothing: a new
  // disk has the same places. The hashes of a replicated log are not chained.
  const isProven = !consensus && (await store.at(end.seq))?.hash === end.hash;
  if (!isProven && !(await hasAllOf(storage, last, store))) return undefined;
  return { series: last.id, files: last, after: end.seq, previous: name, end };
}

/** Whether the store's log still leads through an entry. */
async function isInLog(store: ReplicaStore, { epoch, seq, hash }: Entry): Promise<boolean> {
  const stored = await store.at(seq);
  // The entry itself may have been replaced and removed; the mark of its epoch never is.
  const same = stored?.epoch === epoch && (stored.seq !== seq || stored.hash === hash);
  return same && ((await store.load()).last?.seq ?? 0) >= seq;
}

/** Names a series by the time, but always after the last one: the clock may have stood still or gone back. */
async function nameOfNewSeries(storage: BackupStorage, nowMs: number): Promise<string> {
  const last = (await listSeries(storage)).at(-1)?.id ?? '';
  const lastMs = Date.parse(last.replace(/T(\d\d)\.(\d\d)\./, 'T$1:$2:'));
  return new Date(lastMs >= nowMs ? lastMs + 1 : nowMs).toISOString().replaceAll(':', '.');
}

/** All backups that can be restored, the oldest first. */
export async function listBackups(storage: BackupStorage): Promise<readonly BackupPoint[]> {
  const bounded = boundedStorage(storage, systemRuntime);
  const points: BackupPoint[] = [];
  for (const { id, points: files } of await listSeries(bounded)) {
    for (const file of files) {
      const point = await readPoint(bounded, file);
      points.push({ series: id, position: formatToken(point), at: new Date(point.atMs) });
    }
  }
  return points;
}

/**
 * Deletes old backups: keeps the last `keep` full ones that were finished, with all that continue them. Make full ones
 * regularly, or nothing ever gets old.
 */
export async function pruneBackups(
  storage: BackupStorage,
  options: { readonly keep: number },
): Promise<void> {
  new UnknownOptions(systemRuntime).report('pruneBackups', options, { keep: true });
  const keep = integerOption('keep', options.keep, { min: 1 });
  const bounded = boundedStorage(storage, systemRuntime);
  const all = await listSeries(bounded);
  const oldest = all.filter(({ points }) => points.length > 0).at(-keep);
  for (const { id, points, chunks } of all) {
    if (oldest === undefined || id >= oldest.id) return;
    // Points first: what is left after a crash is no backup any more.
    for (const file of [...points, ...chunks]) await bounded.delete(file);
  }
}
