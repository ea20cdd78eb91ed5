/**
 * Backups of the mode consensus, whose data is in a state machine. A snapshot of it becomes a fully compacted store in
 * memory, with one entry for each key, so the files and their checks are those of the other modes.
 */
import { createKvClient, type KvAnswer, type KvItem, type KvReadOptions } from '@quorate/replicated-log/kv';
import {
  type CallOptions,
  type ConsensusOptions,
  type Entry,
  memoryStore,
  type ReplicaStore,
} from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { ByteReader } from '@quorate/runtime/bytes';
import { digestOf, type Point } from '../core/backup-format.js';
import { FORMER_MEMBER, valueOf } from '../core/log-values.js';
import { chain, expiryOf } from '../core/position.js';
import { ORIGIN_KEY, readOrigin } from '../consensus/log-origin.js';
import type { LogNotes } from '../log/notes.js';
import { type Predecessors, savedKeys } from './increment.js';
import { BackupError, unlessCorrupt } from './series.js';
import type { BackupStorage } from './storage.js';

/** The data of a node: its `store` or, in the mode consensus, its `log`. */
export type NodeData = ReplicaStore | ConsensusOptions<unknown>['log'];

export type Log = Exclude<NodeData, ReplicaStore>;

export const isLog = (data: NodeData): data is Log => 'propose' in data;

/** Names the backup that is being restored, until that is done. Users cannot write this key. */
const RESTORING = '\0restoring';
/** Has the origin of the backup from which the log was restored. With this prefix, release 4 also leaves it out of backups. */
const PARENT = `${FORMER_MEMBER}\0parent`;
/** In backups of release 4, begins the key of an entry that has all keys of one transaction. */
const TRANSACTION = '\0transaction ';
/** Limits of the proposals that are under way at a time. */
const PAGE_BYTES = 64 * 1024;
const PAGE_KEYS = 256;

/** Reads all keys in one query, by default a linearizable one. The values are shared with the state machine, not copied. */
async function itemsOf(log: Log, options: KvReadOptions = {}): Promise<KvAnswer> {
  const items = await createKvClient(log).list('', { ...options, limit: Number.MAX_SAFE_INTEGER });
  return items.filter(([key]) => key !== ORIGIN_KEY && !key.startsWith(FORMER_MEMBER));
}

function restoringIn(items: KvAnswer): string | undefined {
  const value = items.find(([key]) => key === RESTORING)?.[1].value;
  return value && Buffer.from(value).toString();
}

export type Row = readonly [key: string, item: Omit<KvItem, 'version'>];

const isDeletion = (item: Row[1]): boolean => item.expiresAtMs !== undefined && valueOf(item) === undefined;

/** The hash leaves out the time and the entry before, so it is the same in every snapshot. */
function entryAt(seq: number, key: string, item?: Row[1]): Entry {
  const content = item === undefined || isDeletion(item) ? { value: undefined } : item;
  return chain({ seq: seq - 1, hash: '' }, { epoch: 1, atMs: 0, key, ...content });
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
}

/** Unless the read is stale, the state has every write that was acknowledged before the call. */
export async function stateOf(log: Log, options: KvReadOptions): Promise<LogState> {
  const items = [...(await itemsOf(log, options))].sort(([, a], [, b]) => a.version - b.version);
  const parent = await createKvClient(log).get(PARENT, { level: 'stale' });
  return {
    items,
    index: items.at(-1)?.[1].version ?? 0,
    applied: log.status().applied,
    origin: await readOrigin(log, { level: 'stale' }),
    originIndex: (await createKvClient(log).get(ORIGIN_KEY, { level: 'stale' }))?.version ?? 0,
    parent: parent && Buffer.from(parent.value).toString(),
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
  storage: BackupStorage,
  { latest, lastSeq }: Predecessors,
): Promise<Entry[]> {
  const base =
    latest?.point.consensus === true && (latest.point.origin ?? origin) === origin ? latest : undefined;
  const saved = base && (await unlessCorrupt(savedKeys(storage, base.series)));
  for (const [key, seq] of base?.point.deleted ?? []) if (saved?.get(key)?.seq === seq) saved.delete(key);
  const savedIndex = base === undefined ? 0 : logIndexOf(base.point);
  const entries: Entry[] = [];
  let seq = lastSeq;
  for (const [key, item] of items) {
    if (item.version <= savedIndex && isDeletion(item)) continue;
    const known = item.version <= savedIndex ? saved?.get(key) : undefined;
    const kept = known !== undefined && known.seq <= lastSeq ? entryAt(known.seq, key, item) : undefined;
    if (kept !== undefined && digestOf(kept) === known?.digest) entries.push(kept);
    else entries.push(entryAt((seq = Math.max(seq + 1, item.version)), key, item));
  }
  const end = entries.sort((a, b) => a.seq - b.seq).at(-1)?.seq ?? 0;
  // Keys can vanish without a new entry. An empty entry then gives the backup a position of its own.
  if (end < lastSeq || (end === lastSeq && entries.length < (saved?.size ?? 0)))
    entries.push(entryAt(lastSeq + 1, ''));
  return entries;
}

/** The first key that a log has not written since a backup, and that the restored backup lacks or has with another value. */
export async function firstDifference(
  { items }: LogState,
  point: Point,
  restored: ReplicaStore,
  keys: Iterable<string>,
): Promise<string | undefined> {
  const saved = new Map<string, Row[1]>();
  for (const name of keys) {
    const entry = await restored.get(name);
    for (const [key, item] of entry === undefined ? [] : rowsOf(entry)) saved.set(key, item);
  }
  return items.find(([key, item]) => {
    if (item.version > logIndexOf(point)) return false;
    const copy = saved.get(key);
    if (copy === undefined) return !isDeletion(item);
    return Buffer.compare(copy.value, item.value) !== 0 || copy.expiresAtMs !== item.expiresAtMs;
  })?.[0];
}

/** The state of a log as a store, which continues the latest backup if that is of the same log. */
export async function storeOfLog(
  state: LogState,
  atMs: number,
  storage: BackupStorage,
  predecessors: Predecessors,
): Promise<ReplicaStore> {
  const entries = (await entriesOf(state, storage, predecessors)).map((entry) => ({ ...entry, atMs }));
  const last = entries.at(-1)?.seq ?? 0;
  const notes: LogNotes = { commit: last, compacted: last, reaped: last, completeAt: 0 };
  const store = memoryStore();
  await store.append(
    { epoch: 1, notes: JSON.stringify({ ...notes, restoring: restoringIn(state.items) }) },
    0,
    entries,
  );
  return store;
}

/** Writes the values of a restored store into an empty log, or into one where that was interrupted. */
export async function fillLog(
  log: Log,
  restored: ReplicaStore,
  { name, origin }: { readonly name: string; readonly origin: string | undefined },
  clock: Pick<Runtime, 'now'>,
  afterPage: (seq: number) => void,
): Promise<void> {
  const kv = createKvClient(log);
  const items = await itemsOf(log);
  const restoring = restoringIn(items);
  if (restoring === undefined && items.length > 0)
    throw new BackupError('STORE_NOT_EMPTY', 'the log has data: restore into a new group');
  const present = new Set(items.map(([key]) => key).filter((key) => key !== RESTORING));
  if (restoring !== name) {
    for (const keys = [...present]; keys.length > 0;)
      await Promise.all(keys.splice(-PAGE_KEYS).map((key) => kv.delete(key)));
    present.clear();
    await kv.put(RESTORING, name);
  }
  for (let after = 0; ;) {
    const page = (await restored.read(after, PAGE_BYTES)).slice(0, PAGE_KEYS);
    const end = page.at(-1);
    if (end === undefined) break;
    const newest = await Promise.all(
      page.map(async (entry) => ((await restored.get(entry.key))?.seq === entry.seq ? rowsOf(entry) : [])),
    );
    for (const rows = newest.flat(); rows.length > 0;) {
      const puts = rows.splice(0, PAGE_KEYS).map(async ([key, { value, expiresAtMs }]) => {
        const ttlMs = Math.ceil((expiresAtMs ?? Infinity) - clock.now());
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
