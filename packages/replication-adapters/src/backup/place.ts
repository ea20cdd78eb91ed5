/** Finds the backup that has a position or a time, and checks all of its files. */
import { VersionVector } from '@quorate/logical-clocks';
import type { Entry } from '@quorate/replication-adapters';
import { isDate } from '@quorate/runtime/internal';
import { decodeChange } from '../core/causal.js';
import { splitToken } from '../core/group-token.js';
import {
  comparePositions,
  continues,
  formatToken,
  parseToken,
  type Position,
  START,
} from '../core/position.js';
import { decodeVersions } from '../core/versions.js';
import { scopeOf } from './catalog.js';
import { BackupError, chunksTo, listSeries, readPoint, type Saved, type Series } from './series.js';
import type { BackupStorage } from './storage.js';

/** A write that is younger than this many milliseconds may be on its way to a node, even in a healthy group. */
const IN_FLIGHT_MS = 1_000;

/** A state in a backup. */
export interface Place extends Saved {
  /** The last entry to restore. */
  readonly seq: number;
  /** `group` if the state is known to have every write that the group had acknowledged by then. */
  readonly scope: 'group' | 'store';
}

/** Finds a position, a time, or the last backup. Throws `BACKUP_MISSING` and `BACKUP_CORRUPT`. */
export async function findPlace(storage: BackupStorage, to: string | Date | undefined): Promise<Place> {
  const all = await listSeries(storage);
  const known: string[] = [];
  async function* backups(): AsyncGenerator<Saved> {
    for (const series of to === undefined ? [...all].reverse() : all) {
      for (const file of to === undefined ? series.points.slice(-1) : series.points) {
        const point = await readPoint(storage, file);
        known.push(`${formatToken(point)} (${new Date(point.atMs).toISOString()})`);
        yield { series, point };
      }
    }
  }
  const found = await (isDate(to)
    ? findTime(storage, backups(), to.getTime())
    : findPosition(storage, backups(), to));
  if (found !== undefined) return found;
  throw new BackupError(
    'BACKUP_MISSING',
    known.length === 0
      ? 'there is no finished backup'
      : `no backup has the exact state of ${isDate(to) ? to.toISOString() : String(to)}; there are ${known.join(', ')}`,
  );
}

/** Without a primary, backups of different nodes can have the same position. The latest one counts. */
async function findPosition(
  storage: BackupStorage,
  backups: AsyncIterable<Saved>,
  to: string | undefined,
): Promise<Place | undefined> {
  const token = to === undefined ? undefined : splitToken(to);
  const wanted = token && placeOf(token.place);
  const [ending, passing]: [Saved[], Saved[]] = [[], []];
  for await (const saved of backups) {
    const { point } = saved;
    if (wanted === undefined) return whole(storage, saved);
    if (token?.origin !== undefined && token.origin !== (point.origin ?? token.origin)) continue;
    if (comparePositions(point, wanted) === 0) ending.push(saved);
    else if (point.seq > wanted.seq && point.exactFrom <= wanted.seq) passing.push(saved);
  }
  const latest = ending.at(-1);
  if (latest !== undefined) return whole(storage, latest);
  for (const saved of passing) {
    const { end, isExact } = await cut(storage, saved, ({ seq }) => seq > (wanted?.seq ?? 0));
    if (isExact && end.epoch === wanted?.epoch)
      return { ...saved, seq: end.seq, scope: saved.point.causal ? 'store' : scopeOf(saved.point) };
  }
  return undefined;
}

/**
 * A store may have lagged when it was backed up, or have had writes that a fail-over took back. So the search goes on until a
 * backup proves that it has all of a time, and later backups overrule earlier ones.
 */
async function findTime(
  storage: BackupStorage,
  backups: AsyncIterable<Saved>,
  toMs: number,
): Promise<Place | undefined> {
  let best: (Place & { readonly end: Position }) | undefined;
  for await (const saved of backups) {
    const { series, point } = saved;
    if (point.atMs < toMs) continue;
    if (best !== undefined && best.point.origin !== point.origin) break;
    if (point.beganMs !== undefined && (point.consensus === true || point.merged === true)) {
      // A snapshot knows nothing of the times before it.
      if (point.beganMs <= toMs) return whole(storage, saved);
      continue;
    }
    const { end, next, isExact, hasOneOrder } = await cut(storage, saved, ({ atMs }) => atMs > toMs);
    if (!hasOneOrder && best !== undefined && best.series !== series) break;
    if (best !== undefined && comparePositions(end, best.end) > 0) best = undefined;
    if (!isExact) continue;
    if (!hasOneOrder && (await hasLagged(storage, series, end.seq, toMs))) continue;
    const isProven =
      (next !== undefined && next.seq <= (point.commit ?? Infinity)) ||
      (point.scope === 'group' && (point.beganMs ?? 0) > toMs);
    best = { ...saved, seq: end.seq, end, scope: isProven && hasOneOrder ? 'group' : 'store' };
    if (isProven || (!hasOneOrder && next !== undefined)) break;
  }
  return best;
}

async function whole(storage: BackupStorage, saved: Saved): Promise<Place> {
  await cut(storage, saved, () => false);
  return { ...saved, seq: saved.point.seq, scope: scopeOf(saved.point) };
}

/** A backup, cut before its first entry that is too late. */
interface Cut {
  readonly end: Position;
  readonly next: Entry | undefined;
  /** Whether no entry before the cut is missing, and the cut is not inside a transaction. */
  readonly isExact: boolean;
  /** Whether all nodes of the group have the same log. */
  readonly hasOneOrder: boolean;
}

async function cut(
  storage: BackupStorage,
  { series, point }: Saved,
  isTooLate: (entry: Entry) => boolean,
): Promise<Cut> {
  let end = START;
  let next: Entry | undefined;
  let [hasOneOrder, hasData] = [true, false];
  for await (const { entries } of chunksTo(storage, series, point)) {
    for (const entry of entries) {
      if (entry.key === '' && entry.value !== undefined) hasOneOrder = false;
      if (next === undefined && isTooLate(entry)) next = entry;
      if (next !== undefined) continue;
      end = entry;
      hasData ||= entry.key !== '';
    }
  }
  const isWhole = end.seq >= point.exactFrom || end.seq === point.seq;
  // A disk that had no data yet may have been a new one in an old group.
  const isExact = isWhole && !continues(end) && (hasOneOrder || hasData || next === undefined);
  return { end, next, isExact, hasOneOrder };
}

/** Whether a store without a primary got writes from before a time only after it, so that it did not have the group's state. */
async function hasLagged(
  storage: BackupStorage,
  series: Series,
  endSeq: number,
  toMs: number,
): Promise<boolean> {
  const point = await readPoint(storage, series.points.at(-1) ?? '');
  const had = new Set<string>();
  for await (const { entries } of chunksTo(storage, series, point)) {
    for (const { key, seq, value } of entries) {
      if (key === '' || value === undefined) continue;
      const times = point.causal
        ? [decodeChange(value).at.wall]
        : decodeVersions(value).values.map(({ atMs }) => atMs);
      for (const atMs of times) {
        const write = `${String(atMs)} ${key}`;
        if (seq <= endSeq) had.add(write);
        else if (atMs <= toMs - IN_FLIGHT_MS && !had.has(write)) return true;
      }
    }
  }
  return false;
}

/** Reads a position, or the token of a group with a primary. Throws `INVALID_TOKEN` for what is no token at all. */
function placeOf(token: string): Position {
  try {
    VersionVector.decode(Buffer.from(token, 'base64url'));
  } catch {
    return parseToken(token);
  }
  throw new BackupError(
    'UNSUPPORTED',
    `${JSON.stringify(token)} is the token of a group without a primary, whose writes have no common order: ` +
      'pass the position of a backup, or a time',
  );
}
