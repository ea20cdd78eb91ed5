/** Checks that a store is worth a backup. */
import type { StoredLog } from '@quorate/replication-adapters';
import { isSameLog } from '../consensus/log-origin.js';
import type { Point } from '../core/backup-format.js';
import { isOutdated } from '../core/lineage.js';
import { notesOf } from '../log/notes.js';
import type { LogState } from './consensus.js';
import {
  BackupError,
  earlierSeqOf,
  endOf,
  lastBackups,
  latestBackup,
  type Saved,
  type Series,
} from './series.js';
import type { BackupStorage } from './storage.js';

/** Refuses a store that has only a part of the group's data. Its backup would succeed, and replace good ones. */
export function checkWhole(head: StoredLog): void {
  if (notesOf(head).restoring !== undefined)
    throw new BackupError(
      'RESTORE_UNFINISHED',
      'the store has only a part of a backup: call `restore` again',
    );
  if (notesOf(head).lineage?.partial === true)
    throw new BackupError(
      'STORE_PARTIAL',
      'the store has only the keys that the placement gives to its node. To back up the whole group, call `backup(node, storage)` with a running node',
    );
  const why = whyIncomplete(head);
  if (why !== undefined) throw incomplete(why);
}

/** The reason why a store lacks data of its group, as far as the store itself tells. */
export function whyIncomplete(head: StoredLog): string | undefined {
  const { restoring, completeAt, causal, lineage } = notesOf(head);
  if (restoring !== undefined) return 'has only a part of a backup';
  if (lineage?.removed === true) return 'is of a node that was removed from its group';
  const isPartial =
    (head.last?.seq ?? 0) < completeAt || causal?.ready === false || causal?.gap !== undefined;
  if (isPartial || lineage?.behind === true || (lineage !== undefined && isOutdated(lineage, lineage.swept)))
    return 'is still being filled from the other members';
  if (lineage?.provisional === true)
    return 'was filled while a member was away, and may lack writes that it had';
  return undefined;
}

/** Refuses a store that is not of the group whose backups a storage has, nor restored from one of them. */
export async function checkGroup(
  head: StoredLog,
  storage: BackupStorage,
  all: readonly Series[],
): Promise<void> {
  const { last } = head;
  const { lineage } = notesOf(head);
  // Without a primary, the first entry only names the disk.
  const isEmpty = last === undefined || (last.seq === 1 && last.key === '' && last.value !== undefined);
  const hasOrigin = lineage?.origin !== undefined;
  const parents = [lineage?.origin?.parent, lineage?.parent];
  if (isEmpty && ((await latestBackup(storage, all))?.point.seq ?? 0) > 1)
    throw incomplete('is empty, and earlier backups are not');
  const other = await foreignSeries(storage, all, parents, (origin) => origin === lineage?.origin?.id);
  // A store without a lineage was written by a release that keeps none.
  if (other === undefined || lineage === undefined) return;
  if (!hasOrigin && lineage.began !== 'restored') throw incomplete('has not met its group yet');
  throw wrongGroup(other, 'store');
}

/** The error for a log that is not the one whose backups a storage has, nor restored from one of them. */
export async function foreignLog(
  { origin: own, parent }: LogState,
  storage: BackupStorage,
  all: readonly Series[],
): Promise<BackupError | undefined> {
  const other = await foreignSeries(storage, all, [parent], (origin) => isSameLog(origin, own));
  return other === undefined ? undefined : wrongGroup(other, 'log');
}

/** The origins that a new point takes over from the latest one, so that pruning does not make the storage forget its groups. */
export function earlierOrigins(latest: Point | undefined, own: string | undefined): string[] | undefined {
  const origins = [...(latest?.earlierOrigins ?? []), latest?.origin].filter(
    (origin): origin is string => origin !== undefined && origin !== own,
  );
  return origins.length > 0 ? origins : undefined;
}

/**
 * The highest place at which a backup of another series may have ended, even if it is pruned. Without a primary, a position up
 * to there may be that of another store.
 */
export function earlierSeq(latest: Saved | undefined, all: readonly Series[], own: string): number {
  const ends = all.filter(({ id }) => id !== own).map(endOf);
  return Math.max(latest === undefined ? 0 : earlierSeqOf(latest), ...ends);
}

/**
 * The latest series of another group, unless the storage has a backup of this group, or has or had one of its parent. A backup
 * without an origin has the empty one.
 */
async function foreignSeries(
  storage: BackupStorage,
  all: readonly Series[],
  parents: readonly (string | undefined)[],
  isOwn: (origin: string) => boolean,
): Promise<string | undefined> {
  let other: string | undefined;
  const earlier: string[] = [];
  for await (const { series, point } of lastBackups(storage, all)) {
    const { origin = '' } = point;
    if (isOwn(origin) || parents.includes(origin)) return undefined;
    earlier.push(...(point.earlierOrigins ?? []));
    if (point.origin !== undefined) other ??= series.id;
  }
  // A group that is itself among the earlier ones was replaced, and must not displace the backups of its successor.
  return !earlier.some(isOwn) && earlier.some((origin) => parents.includes(origin)) ? undefined : other;
}

function wrongGroup(other: string, data: 'store' | 'log'): BackupError {
  return new BackupError(
    'WRONG_GROUP',
    `${other} is the backup of another group than that of this ${data}. Check the ${data}. If the group has lost its data, restore it first; give a new group a storage of its own`,
  );
}

/** Whether a store is the same at two moments, and was only written to in between. */
export function isContinuation(before: StoredLog, after: StoredLog): boolean {
  const [earlier, later] = [notesOf(before), notesOf(after)];
  if (earlier.lineage === undefined) return after.last !== undefined || before.last === undefined;
  return (
    later.lineage?.disk === earlier.lineage.disk && (later.stamp?.count ?? 0) >= (earlier.stamp?.count ?? 0)
  );
}

/** The error for a store that cannot be backed up now. */
export function incomplete(why: string): BackupError {
  return new BackupError('STORE_INCOMPLETE', `the store ${why}: try again later, or back up another node`);
}
