/**
 * Backups of the mode consensus, whose data is in a state machine. A snapshot of it becomes a fully compacted store in
 * memory, with one entry for each key, so the files and their checks are those of the other modes.
 */
import {
  createKvClient,
  type KvAllAnswer,
  type KvAnswer,
  type KvItem,
  type KvReadOptions,
} from '@quorate/replicated-log/kv';
import {
  type CallOptions,
  type ConsensusOptions,
  type Entry,
  type ReplicaStore,
} from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { LargeMap, paced } from '@quorate/runtime/internal';
import { ByteReader } from '@quorate/runtime/bytes';
import { digestOf, type Point } from '../core/backup-format.js';
import { FORMER_MEMBER, valueOf } from '../core/log-values.js';
import { chain, expiryOf } from '../core/position.js';
import { ORIGIN_KEY, readOrigin } from '../consensus/log-origin.js';
import type { LogNotes } from '../log/notes.js';
import { type Predecessors, savedKeys } from './increment.js';
import { batches, each, find, sortedBy, storeOf } from './pacing.js';
import { BackupError, unlessCorrupt } from './series.js';
import type { BackupStorage } from './storage.js';

/** The data of a node: its `store` or, in the mode consensus, its `log`. */
export type NodeData = ReplicaStore | ConsensusOptions<unknown>['log'];

export type Log = Exclude<NodeData, ReplicaStore>;

export const isLog = (data: NodeData): data is Log => 'propose' in data;

/** Names the backup that is being restored, until that is done. Users cannot write this key. */
const RESTORING = '\0restoring';
/** Has the origin of the backup from which the log was restored. The prefix keeps it out of backups. */
const PARENT = `${FORMER_MEMBER}\0parent`;
/** In backups of release 4, begins the key of an entry that has all keys of one transaction. */
const TRANSACTION = '\0transaction ';
/** Limits of the proposals that are under way at a time. */
const PAGE_BYTES = 64 * 1024;
const PAGE_KEYS = 256;

/** All keys of one moment, by default read linearizably. The values are shared with the state machine, not copied. */
async function pagesOf(log: Log, options: KvReadOptions = {}): Promise<Iterable<KvAnswer>> {
  const { level = 'linearizable', ...call } = options;
  const { pages } = (await log.read({ type: 'all' }, level, call)) as KvAllAnswer;
  return pages;
}

/** The items that a backup has, and the items in which the log keeps facts about itself. */
async function itemsOf(
  runtime: Runtime,
  pages: Iterable<KvAnswer>,
): Promise<{ readonly items: KvAnswer; readonly own: ReadonlyMap<string, KvItem> }> {
  const [items, own] = [[] as KvAnswer[number][], new Map<string, KvItem>()];
  for await (const page of paced(runtime, pages)) {
    for (const row of page) {
      const [key, item] = row;
      if (key === ORIGIN_KEY || key === PARENT || key === RESTORING) own.set(key, item);
      if (key !== ORIGIN_KEY && !key.startsWith(FORMER_MEMBER)) items.push(row);
    }
  }
  return { items, own };
}

const textOf = (item: KvItem | undefined): string | undefined => item && Buffer.from(item.value).toString();

export type Row = readonly [key: string, item: Omit<KvItem, 'version'>];

const isDeletion = (item: Row[1]): boolean => item.expiresAtMs !== undefined && valueOf(item) === undefined;

/** The hash leaves out the time and the entry before, so it is the same in every snapshot. */
function entryAt(seq: number, atMs: number, key: string, item?: Row[1]): Entry {
  const content = item === undefined || isDeletion(item) ? { value: undefined } : item;
  return { ...chain({ seq: seq - 1, hash: '' }, { epoch: 1, atMs: 0, key, ...content }), atMs };
}

/** The keys in an entry of a backup. */
export function rowsOf(entry: Entry): Row[] {
  const rowOf = (key: string, expiresAtMs: number, value: Uint8Array): Row => [
    key,
    { value, ...(expiresAtMs > 0 && { expiresAtMs }) },
  ];
  if (entry.value === undefined) return [];
  if (!entry.key.startsWith(TRANSACTION)) return [rowOf(entry.key, expiryOf(entry) ?? 0, entry.value)];
  const rows: Row[] = [];
  for (const from = new ByteReader(entry.value); from.remaining > 0;)
    rows.push(rowOf(from.string(), from.varint(), from.bytes()));
  return rows;
}

/** How many keys an entry of a backup stands for. */
export const keyCountOf = (entry: Entry | undefined): number =>
  entry?.key.startsWith(TRANSACTION) === true ? rowsOf(entry).length : 1;

/** The keys and the identity of a log at one moment. */
export interface LogState {
  /** In the order in which they were written. */
  readonly items: KvAnswer;
  /** The index that wrote the last item, and the last index that the node has applied. */
  readonly index: number;
  readonly applied: number;
  readonly origin: string | undefined;
  /** The index that wrote the origin; 0 without one. */
  readonly originIndex: number;
  /** The origin of the backup from which the log was restored; empty if that backup had none. */
  readonly parent: string | undefined;
  /** The backup that is being restored into the log. */
  readonly restoring: string | undefined;
}

/** Unless the read is stale, the state has every write that was acknowledged before the call. */
export async function stateOf(log: Log, runtime: Runtime, options: KvReadOptions): Promise<LogState> {
  const pages = await pagesOf(log, options);
  const { applied } = log.status();
  const origin = await readOrigin(log, { level: 'stale' });
  const { items: all, own } = await itemsOf(runtime, pages);
  const items = await sortedBy(runtime, all, ([, { version }]) => version);
  return {
    items,
    index: items.at(-1)?.[1].version ?? 0,
    applied,
    origin,
    originIndex: own.get(ORIGIN_KEY)?.version ?? 0,
    parent: textOf(own.get(PARENT)),
    restoring: textOf(own.get(RESTORING)),
  };
}

/** Records the origin of the backup from which a log was restored; the empty one if that backup had none. */
export async function recordParent(log: Log, parent: string, options: CallOptions = {}): Promise<void> {
  await createKvClient(log).put(PARENT, parent, options);
}

const logIndexOf = ({ logIndex, seq }: Point): number => logIndex ?? seq;

/**
 * Gives each key a place. An unchanged key keeps the one that it has in the latest backup. Any other key takes the index that
 * wrote it or, since a transaction writes many keys at one index, the next free place.
 */
async function entriesOf(
  { items, origin }: LogState,
  runtime: Runtime,
  storage: BackupStorage,
  { latest, lastSeq }: Predecessors,
): Promise<Entry[]> {
  const base =
    latest?.point.consensus === true && (latest.point.origin ?? origin) === origin ? latest : undefined;
  const saved = base && (await unlessCorrupt(savedKeys(storage, base.series)));
  await each(runtime, base?.point.deleted ?? [], ([key, seq]) => {
    if (saved?.get(key)?.seq === seq) saved.delete(key);
  });
  const savedIndex = base === undefined ? 0 : logIndexOf(base.point);
  const atMs = runtime.now();
  const unsorted: Entry[] = [];
  let seq = lastSeq;
  // The values are hashed here, and each may be large.
  for await (const batch of batches(runtime, items, 8)) {
    for (const [key, item] of batch) {
      if (item.version <= savedIndex && isDeletion(item)) continue;
      const known = item.version <= savedIndex ? saved?.get(key) : undefined;
      const kept =
        known !== undefined && known.seq <= lastSeq ? entryAt(known.seq, atMs, key, item) : undefined;
      if (kept !== undefined && digestOf(kept) === known?.digest) unsorted.push(kept);
      else unsorted.push(entryAt((seq = Math.max(seq + 1, item.version)), atMs, key, item));
    }
  }
  const entries = await sortedBy(runtime, unsorted, (entry) => entry.seq);
  const end = entries.at(-1)?.seq ?? 0;
  // Keys can vanish without a new entry. An empty entry then gives the backup a position of its own.
  if (end < lastSeq || (end === lastSeq && entries.length < (saved?.size ?? 0)))
    entries.push(entryAt(lastSeq + 1, atMs, ''));
  return entries;
}

/** The first key that a log has not written since a backup, and that the restored backup lacks or has with another value. */
export async function firstDifference(
  { items }: LogState,
  point: Point,
  restored: ReplicaStore,
  keys: Iterable<string>,
  runtime: Runtime,
): Promise<string | undefined> {
  const saved = new LargeMap<Row[1]>();
  for (const name of keys) {
    const entry = await restored.get(name);
    for (const [key, item] of entry === undefined ? [] : rowsOf(entry)) saved.set(key, item);
  }
  const differing = await find(runtime, items, ([key, item]) => {
    if (item.version > logIndexOf(point)) return false;
    const copy = saved.get(key);
    if (copy === undefined) return !isDeletion(item);
    return Buffer.compare(copy.value, item.value) !== 0 || copy.expiresAtMs !== item.expiresAtMs;
  });
  return differing?.[0];
}

/** The state of a log as a store, which continues the latest backup if that is of the same log. */
export async function storeOfLog(
  state: LogState,
  runtime: Runtime,
  storage: BackupStorage,
  predecessors: Predecessors,
): Promise<ReplicaStore> {
  const entries = await entriesOf(state, runtime, storage, predecessors);
  const last = entries.at(-1)?.seq ?? 0;
  const notes: LogNotes = { commit: last, compacted: last, reaped: last, completeAt: 0 };
  return storeOf(
    runtime,
    { epoch: 1, notes: JSON.stringify({ ...notes, restoring: state.restoring }) },
    entries,
  );
}

/** Writes the values of a restored store into an empty log, or into one where that was interrupted. */
export async function fillLog(
  log: Log,
  restored: ReplicaStore,
  { name, origin }: { readonly name: string; readonly origin: string | undefined },
  runtime: Runtime,
  afterPage: (seq: number) => void,
): Promise<void> {
  const kv = createKvClient(log);
  const { items, own } = await itemsOf(runtime, await pagesOf(log));
  const restoring = textOf(own.get(RESTORING));
  if (restoring === undefined && items.length > 0)
    throw new BackupError('STORE_NOT_EMPTY', 'the log has data: restore into a new group');
  const present = new LargeMap<true>();
  for await (const batch of batches(runtime, items, PAGE_KEYS)) {
    const keys = batch.map(([key]) => key).filter((key) => key !== RESTORING);
    if (restoring === name) for (const key of keys) present.set(key, true);
    else await Promise.all(keys.map((key) => kv.delete(key)));
  }
  if (restoring !== name) await kv.put(RESTORING, name);
  for (let after = 0; ;) {
    const page = (await restored.read(after, PAGE_BYTES)).slice(0, PAGE_KEYS);
    const end = page.at(-1);
    if (end === undefined) break;
    const newest = await Promise.all(
      page.map(async (entry) => ((await restored.get(entry.key))?.seq === entry.seq ? rowsOf(entry) : [])),
    );
    for (const rows = newest.flat(); rows.length > 0;) {
      const puts = rows.splice(0, PAGE_KEYS).map(async ([key, { value, expiresAtMs }]) => {
        const ttlMs = Math.ceil((expiresAtMs ?? Infinity) - runtime.now());
        if (key === ORIGIN_KEY || present.has(key) || ttlMs <= 0) return;
        // A proposal that arrives late must not replace what a user has written since.
        await kv.put(key, value, { ifVersion: 0, ...(ttlMs < Infinity && { ttlMs }) });
      });
      await Promise.all(puts);
    }
    after = end.seq;
    afterPage(after);
  }
  await recordParent(log, origin ?? '');
  await kv.delete(RESTORING);
}
