/**
 * Recognises a log that release 4 restored. That release did not record the restore, so only the log's keys can show it.
 *
 * A restore writes a marker, each key of the backup in an entry of its own, and the marker's deletion. The first write of a
 * user follows, and gives the log its origin. A group that began empty has its origin, or keys of its own, in those entries.
 */
import type { KvItem } from '@quorate/replicated-log/kv';
import type { Entry } from '@quorate/replication-adapters';
import type { Point } from '../core/backup-format.js';
import { type LogState, type Row, rowsOf } from './consensus.js';
import { chunksTo, lastBackups, type Saved, type Series, unlessCorrupt } from './series.js';
import type { BackupStorage } from './storage.js';

/** The entries that write and delete the marker. */
const MARKER_ENTRIES = 2;

type Keys = ReadonlyMap<string, Row[1]>;

/** A backup of release 4 or earlier from which the log was restored, if its keys show one. Reads each series once. */
export async function findRestoredBackup(
  { items, originIndex }: LogState,
  storage: BackupStorage,
  all: readonly Series[],
  latest: Saved,
): Promise<Point | undefined> {
  const log = { items: new Map(items), originIndex };
  async function search(series: Series): Promise<Point | undefined> {
    for await (const { point, keys } of earlyBackups(storage, series)) {
      const isLatest = series === latest.series && point.seq === latest.point.seq;
      if (beginsWith(log, keys) || (isLatest && hasAllOf(log.items, keys))) return point;
    }
    return undefined;
  }
  for (const series of all.toReversed()) {
    const point = await unlessCorrupt(search(series));
    if (point !== undefined) return point;
  }
  return undefined;
}

/** The backups of a log in a series that release 4 or an earlier one made, each with its keys. */
async function* earlyBackups(
  storage: BackupStorage,
  series: Series,
): AsyncGenerator<{ readonly point: Point; readonly keys: Keys }> {
  const points: Point[] = [];
  for await (const { point } of lastBackups(storage, [series]))
    if (point.consensus === true && point.logIndex === undefined) points.push(point);
  if (points[0] === undefined) return;
  const newest = new Map<string, Entry>();
  for await (const { entries } of chunksTo(storage, series, points[0])) {
    for (const entry of entries) newest.set(entry.key, entry);
    const point = points.find(({ seq }) => seq === entries.at(-1)?.seq);
    if (point === undefined) continue;
    const deleted = new Map(point.deleted);
    const kept = [...newest.values()].filter(({ key, seq }) => seq > (deleted.get(key) ?? 0));
    yield { point, keys: new Map(kept.sort((a, b) => a.seq - b.seq).flatMap(rowsOf)) };
  }
}

/** The keys that a restore writes whenever it runs. */
const lastingIn = (keys: Keys): string[] =>
  [...keys].flatMap(([key, { expiresAtMs }]) => (expiresAtMs === undefined ? key : []));

function isSame(one: Row[1] | undefined, other: Row[1] | undefined): boolean {
  return one !== undefined && other !== undefined && Buffer.compare(one.value, other.value) === 0;
}

/** Whether a log has all values of a backup, so that it can replace that backup whatever its past. */
function hasAllOf(items: ReadonlyMap<string, KvItem>, keys: Keys): boolean {
  const lasting = lastingIn(keys);
  return lasting.length > 0 && lasting.every((key) => isSame(items.get(key), keys.get(key)));
}

/**
 * Whether the entries that a restore of these keys takes have nothing else, and the log either has one of the values from
 * before its origin, or has written all of the keys again since.
 */
function beginsWith(
  { items, originIndex }: { readonly items: ReadonlyMap<string, KvItem>; readonly originIndex: number },
  keys: Keys,
): boolean {
  const lasting = lastingIn(keys);
  const end = lasting.length + MARKER_ENTRIES;
  const isRestored = (key: string): boolean => isSame(items.get(key), keys.get(key));
  if (originIndex <= end || [...items].some(([key, { version }]) => version <= end && !isRestored(key)))
    return false;
  if ([...items].some(([key, { version }]) => version < originIndex && isRestored(key))) return true;
  return lasting.length > 0 && lasting.every((key) => (items.get(key)?.version ?? 0) > originIndex);
}
