/**
 * Backups of the merged copies of a group without a primary. They become a store in memory that continues the last backup:
 * an unchanged key keeps its place, and the others follow. So the files and their checks are those of any store.
 */
import type { Entry, ReplicaStore } from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { digestOf } from '../core/backup-format.js';
import { chain } from '../core/position.js';
import { EPOCH } from '../log/disk.js';
import type { LogNotes } from '../log/notes.js';
import { NAME_BYTES } from '../support/random-name.js';
import type { MergedCopies } from '../history/group-source.js';
import { type Predecessors, savedKeys } from './increment.js';
import { each, sortedBy, storeOf } from './pacing.js';
import { unlessCorrupt } from './series.js';
import type { BackupStorage } from './storage.js';

/** A node checks the hashes of neighbouring entries against each other. These have no chain, so they leave gaps. */
const STEP = 2;

/** The hash leaves out the time and the entry before, so it is the same in every backup. */
const entryAt = (seq: number, key: string, value: Uint8Array): Entry =>
  chain({ seq: seq - 1, hash: '' }, { epoch: EPOCH, atMs: 0, key, value });

/** Without a primary, a log begins with the name of its disk. `restore` adds a real one. */
const markAt = (seq: number): Entry => entryAt(seq, '', new Uint8Array(NAME_BYTES));

/** The merged copies as a store, which continues the latest backup if that was made in the same way. */
export async function storeOfMerged(
  { values, lineage: group }: MergedCopies,
  runtime: Runtime,
  storage: BackupStorage,
  { latest: last, lastSeq }: Predecessors,
): Promise<ReplicaStore> {
  const base = last?.point.merged === true && last.point.origin === group.origin?.id ? last : undefined;
  const saved = base && (await unlessCorrupt(savedKeys(storage, base.series)));
  const deleted = new Map(base?.point.deleted);
  const end = saved === undefined ? 1 : (base?.point.seq ?? 1);
  let seq = Math.max(end, lastSeq);
  const entries = [markAt(1)];
  await each(runtime, values, ([key, value]) => {
    const known = deleted.has(key) ? undefined : saved?.get(key);
    const unchanged = known && known.seq <= end ? entryAt(known.seq, key, value) : undefined;
    entries.push(
      unchanged !== undefined && digestOf(unchanged) === known?.digest
        ? unchanged
        : entryAt((seq += STEP), key, value),
    );
  });
  // Gives each backup a position of its own, also one that only deletes.
  entries.push(markAt((seq += STEP)));
  const lineage = { disk: '', began: 'empty', ...group } as const;
  const notes: LogNotes = { commit: seq, compacted: seq, reaped: seq, completeAt: 0, lineage };
  const sorted = await sortedBy(runtime, entries, (entry) => entry.seq);
  return storeOf(runtime, { epoch: EPOCH, notes: JSON.stringify(notes) }, sorted);
}
