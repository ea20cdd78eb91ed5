/**
 * Backups of the mode consensus, whose data is in a state machine. A snapshot of it becomes a fully compacted store in
 * memory, with each key at the index that wrote it, so the files and their checks are those of the other modes.
 */
import { createKvClient, type KvAnswer, type KvItem, type KvReadOptions } from '@quorate/replicated-log/kv';
import {
  type ConsensusOptions,
  type Entry,
  memoryStore,
  type ReplicaStore,
} from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { FORMER_MEMBER, valueOf } from '../core/log-values.js';
import { chain, expiryOf } from '../core/position.js';
import { ORIGIN_KEY } from '../consensus/log-origin.js';
import type { LogNotes } from '../log/notes.js';
import { BackupError } from './series.js';

/** The data of a node: its `store` or, in the mode consensus, its `log`. */
export type NodeData = ReplicaStore | ConsensusOptions<unknown>['log'];

type Log = Exclude<NodeData, ReplicaStore>;

export const isLog = (data: NodeData): data is Log => 'propose' in data;

/** Names the backup that is being restored, until that is done. Users cannot write this key. */
const RESTORING = '\0restoring';
/** Begins the key of an entry that has all keys of one transaction, because a store has one entry for each place. */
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

type Row = readonly [key: string, item: Omit<KvItem, 'version'>];

/** The content of the entry for the keys that one command wrote. */
function changeOf(
  version: number,
  rows: readonly Row[],
): Pick<Entry, 'key' | 'value'> & { readonly expiresAtMs?: number | undefined } {
  const isDeletion = ([, item]: Row): boolean =>
    item.expiresAtMs !== undefined && valueOf(item) === undefined;
  const [only] = rows;
  if (only !== undefined && rows.length === 1)
    return isDeletion(only) ? { key: only[0], value: undefined } : { key: only[0], ...only[1] };
  const to = new ByteWriter();
  for (const [key, { expiresAtMs = 0, value }] of rows
    .filter((row) => !isDeletion(row))
    .sort(([a], [b]) => (a < b ? -1 : 1)))
    to.string(key).varint(expiresAtMs).bytes(value);
  return { key: TRANSACTION + String(version), value: to.finish() };
}

/** The keys in an entry of {@link changeOf}. */
function rowsOf(entry: Entry): Row[] {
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

/** The state of one moment. Unless the read is stale, it has every write that was acknowledged before the call. */
export async function snapshotOf(log: Log, now: () => number, options: KvReadOptions): Promise<ReplicaStore> {
  const items = await itemsOf(log, options);
  const atMs = now();
  const byVersion = new Map<number, Row[]>();
  for (const row of items) {
    const rows = byVersion.get(row[1].version) ?? [];
    if (rows.push(row) === 1) byVersion.set(row[1].version, rows);
  }
  const entries = [...byVersion].map(([version, rows]) => {
    // The hash leaves out the time, so it is the same in every snapshot.
    const change = { epoch: 1, atMs: 0, ...changeOf(version, rows) };
    return { ...chain({ seq: version - 1, hash: '' }, change), atMs };
  });
  const last = entries.sort((a, b) => a.seq - b.seq).at(-1)?.seq ?? 0;
  const notes: LogNotes = { commit: last, compacted: last, reaped: last, completeAt: 0 };
  const store = memoryStore();
  await store.append(
    { epoch: 1, notes: JSON.stringify({ ...notes, restoring: restoringIn(items) }) },
    0,
    entries,
  );
  return store;
}

/** Writes the values of a restored store into an empty log, or into one where that was interrupted. */
export async function fillLog(
  log: Log,
  restored: ReplicaStore,
  name: string,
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
  await kv.delete(RESTORING);
}
