/**
 * Backups of the mode consensus, whose data is in a state machine. A snapshot of it becomes a fully compacted store in
 * memory, with each key at the index that wrote it, so the files and their checks are those of the other modes.
 */
import { createKvClient, type KvAnswer } from '@quorate/replicated-log/kv';
import { type ConsensusOptions, memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import { chain } from '../core/position.js';
import { ORIGIN_KEY } from '../log-origin.js';
import type { LogNotes } from '../notes.js';
import { BackupError } from './series.js';

/** The data of a node: its `store` or, in the mode consensus, its `log`. */
export type NodeData = ReplicaStore | ConsensusOptions<unknown>['log'];

type Log = Exclude<NodeData, ReplicaStore>;

export const isLog = (data: NodeData): data is Log => 'propose' in data;

/** Names the backup that is being restored, until that is done. Users cannot write this key. */
const RESTORING = '\0restoring';
/** Limits of the proposals that are under way at a time. */
const PAGE_BYTES = 64 * 1024;
const PAGE_KEYS = 256;

/** Reads all keys in one linearizable query. The values are shared with the state machine, not copied. */
async function itemsOf(log: Log): Promise<KvAnswer> {
  const items = await createKvClient(log).list('', { limit: Number.MAX_SAFE_INTEGER });
  return items.filter(([key]) => key !== ORIGIN_KEY);
}

function restoringIn(items: KvAnswer): string | undefined {
  const value = items.find(([key]) => key === RESTORING)?.[1].value;
  return value && Buffer.from(value).toString();
}

/** The state of one moment, with every write that was acknowledged before the call. */
export async function snapshotOf(log: Log, now: () => number): Promise<ReplicaStore> {
  const items = await itemsOf(log);
  const atMs = now();
  const entries = items.map(([key, { value, version, expiresAtMs }]) => {
    // Only deletion markers expire. The hash leaves out the time, so it is the same in every snapshot.
    const change = { epoch: 1, atMs: 0, key, value: expiresAtMs === undefined ? value : undefined };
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
    await Promise.all(
      page.map(async ({ key, value, seq }) => {
        if (
          value === undefined ||
          key === ORIGIN_KEY ||
          present.has(key) ||
          (await restored.get(key))?.seq !== seq
        )
          return;
        // A proposal that arrives late must not replace what a user has written since.
        await kv.put(key, value, { ifVersion: 0 });
      }),
    );
    after = end.seq;
    afterPage(after);
  }
  await kv.delete(RESTORING);
}
