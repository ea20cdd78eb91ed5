/** Keeps an older copy from becoming the latest backup, which `restore` takes and pruning keeps. */
import type { ReplicaStore, StoredLog } from '@quorate/replication-adapters';
import { decodeChange, replaces } from '../core/causal.js';
import { isOutdated } from '../core/lineage.js';
import { comparePositions, formatToken, START } from '../core/position.js';
import { decodeVersions, isDeleted, type Versions } from '../core/versions.js';
import { notesOf } from '../log/notes.js';
import {
  BackupError,
  chunksTo,
  lastBackups,
  latestWholeBackup,
  type Saved,
  type Series,
  unlessCorrupt,
} from './series.js';
import { type BackupStorage, PAGE_BYTES } from './storage.js';

/** A store, and the backups that it is compared with. */
export interface Comparison {
  readonly store: ReplicaStore;
  readonly head: StoredLog;
  readonly storage: BackupStorage;
  readonly all: readonly Series[];
  readonly latest: Saved;
  /** Whether the store is known to continue the log of the latest backup. */
  readonly isContinued: boolean;
}

/** Throws `STORE_BEHIND` if a store lacks writes of the latest backup or, if that one is damaged, of the latest whole one. */
export async function checkNotBehind(comparison: Comparison): Promise<void> {
  if (await unlessCorrupt(compare(comparison).then(() => true))) return;
  const latest = await latestWholeBackup(comparison.storage, comparison.all);
  // A restored group owes nothing to the backups of the group before it.
  if (latest !== undefined && latest.point.origin === comparison.latest.point.origin)
    await unlessCorrupt(compare({ ...comparison, latest }));
}

async function compare({ store, head, storage, all, latest, isContinued }: Comparison): Promise<void> {
  const { lineage, causal } = notesOf(head);
  const origin = lineage?.origin?.id;
  if (origin === undefined || latest.point.origin === undefined) return;
  if (latest.point.origin !== origin) {
    for await (const { point } of lastBackups(storage, all))
      if (point.origin === origin)
        throw behind('its group was restored since, and the new group made that backup');
    return;
  }
  if (isContinued) return;
  // Without a primary, the first entry names the disk.
  if ((await store.at(1))?.value === undefined) {
    const last = head.last ?? START;
    if (comparePositions(last, latest.point) >= 0) return;
    throw behind(`it ends at ${formatToken(last)}, and that backup at ${formatToken(latest.point)}`);
  }
  // The backup has no trace of the deletions that were forgotten before it, so the keys would not tell.
  if (isOutdated(lineage ?? {}, latest.point.swept))
    throw behind('it is older than deletions that the group has forgotten since');
  // A key may be missing because its deletion was forgotten. That takes a sweep after the backup.
  const hasSweptSince = (stored: StoredLog): boolean =>
    isOutdated({ announced: latest.point.announced }, notesOf(stored).lineage?.swept);
  const rules = causal === undefined ? QUORUM : CAUSAL;
  const findOlderKey = (mayHaveForgotten: boolean): Promise<string | undefined> =>
    firstOlderKey(store, storage, latest, rules, mayHaveForgotten);
  let key = await findOlderKey(hasSweptSince(head));
  // The node runs on, so that sweep may have happened during the comparison.
  if (key !== undefined && !hasSweptSince(head) && hasSweptSince(await store.load()))
    key = await findOlderKey(true);
  if (key !== undefined) throw behind(`it lacks a write of ${JSON.stringify(key)}`);
}

/** The error for a store that must not replace the latest backup. */
export function behind(why: string): BackupError {
  return new BackupError(
    'STORE_BEHIND',
    `the store is behind the latest backup: ${why}. Back up another node, or pass the running node instead of its store. ` +
      'If the group has lost these writes for good, use `force`',
  );
}

/** How the stored values of a mode without a primary compare. */
interface Rules {
  isNewer(saved: Uint8Array, stored: Uint8Array, mayHaveForgotten: boolean): boolean;
  isDeletion(saved: Uint8Array): boolean;
}

const countValues = ({ values }: Versions): number =>
  values.filter(({ value }) => value !== undefined).length;

const QUORUM: Rules = {
  isNewer(saved, stored, mayHaveForgotten) {
    const [theirs, own] = [decodeVersions(saved), decodeVersions(stored)];
    // A sweep from before the backup may have forgotten this deletion since. It counts only if it deletes a stored value.
    if (isDeleted(theirs)) return countValues(own.sync(theirs)) < countValues(own);
    // A key that was written again after its deletion was forgotten knows nothing of its earlier versions.
    return (
      !own.context.descends(theirs.context) && (!mayHaveForgotten || theirs.context.descends(own.context))
    );
  },
  isDeletion: (saved) => isDeleted(decodeVersions(saved)),
};

const CAUSAL: Rules = {
  isNewer: (saved, stored) => replaces(decodeChange(saved), decodeChange(stored)),
  isDeletion: (saved) => decodeChange(saved).value === undefined,
};

/** Without a primary each store has its own order, so the keys are compared one by one. Reads all of both. */
async function firstOlderKey(
  store: ReplicaStore,
  storage: BackupStorage,
  { series, point }: Saved,
  rules: Rules,
  mayHaveForgotten: boolean,
): Promise<string | undefined> {
  const deleted = new Map(point.deleted);
  const saved = new Map<string, Uint8Array>();
  for await (const { entries } of chunksTo(storage, series, point)) {
    for (const { key, seq, value } of entries) {
      if (key === '' || value === undefined || seq <= (deleted.get(key) ?? 0)) saved.delete(key);
      else saved.set(key, value);
    }
  }
  // A store keeps replaced entries until it is compacted, so only the last entry of each key counts.
  const states = new Map<string, 'older' | 'current'>();
  for (let page = await store.read(0, PAGE_BYTES); page.length > 0;) {
    for (const { key, value } of page) {
      const theirs = saved.get(key);
      if (theirs === undefined || value === undefined) states.delete(key);
      else states.set(key, rules.isNewer(theirs, value, mayHaveForgotten) ? 'older' : 'current');
    }
    page = await store.read(page.at(-1)?.seq ?? 0, PAGE_BYTES);
  }
  for (const [key, value] of saved) {
    const state = states.get(key);
    if (state === 'older' || (state === undefined && !mayHaveForgotten && !rules.isDeletion(value)))
      return key;
  }
  return undefined;
}
