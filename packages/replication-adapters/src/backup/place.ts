/** Finds the backup that has a position or a time, and checks all of its files. */
import { VersionVector } from '@quorate/logical-clocks';
import type { Entry } from '@quorate/replication-adapters';
import { isDate, messageWithoutCode } from '@quorate/runtime/internal';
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
import {
  BackupError,
  chunksTo,
  earlierSeqOf,
  latestBackup,
  latestWholeBackup,
  listSeries,
  placeOfFile,
  readPoint,
  type Saved,
  type Series,
  unlessCorrupt,
} from './series.js';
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

/** A search through the backups of a storage, which passes over damaged files and remembers them. */
class Search {
  readonly seen: Saved[] = [];
  readonly damagedPoints: { readonly series: Series; readonly seq: number }[] = [];
  damage: BackupError | undefined;

  constructor(
    readonly storage: BackupStorage,
    readonly all: readonly Series[],
  ) {}

  /** The backups whose points can be read, the oldest first. */
  async *backups(): AsyncGenerator<Saved> {
    for (const series of this.all) {
      for (const file of series.points) {
        const point = await this.unlessDamaged(readPoint(this.storage, file));
        if (point === undefined) this.damagedPoints.push({ series, seq: placeOfFile(file) });
        else {
          this.seen.push({ series, point });
          yield { series, point };
        }
      }
    }
  }

  unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
    return unlessCorrupt(work, (error) => (this.damage = error));
  }
}

const describe = ({ point }: Saved): string =>
  `${formatToken(point)} (${new Date(point.atMs).toISOString()})`;

/** Finds a position, a time, or the last backup. Throws `BACKUP_MISSING` and `BACKUP_CORRUPT`. */
export async function findPlace(storage: BackupStorage, to: string | Date | undefined): Promise<Place> {
  const search = new Search(storage, await listSeries(storage));
  const found = await (to === undefined
    ? search.unlessDamaged(findLast(search))
    : isDate(to)
      ? findTime(search, to.getTime())
      : findPosition(search, to));
  if (found !== undefined) return found;
  const { damage, seen, all } = search;
  if (damage !== undefined) {
    const usable = await latestWholeBackup(storage, all);
    const advice =
      usable === undefined
        ? 'No backup is whole'
        : `The latest whole backup is ${describe(usable)}: to restore it, pass its position or time as \`to\``;
    throw new BackupError('BACKUP_CORRUPT', `${messageWithoutCode(damage)}. ${advice}`, {
      cause: damage,
    });
  }
  throw new BackupError(
    'BACKUP_MISSING',
    seen.length === 0
      ? 'there is no finished backup'
      : `no backup has the exact state of ${isDate(to) ? to.toISOString() : String(to)}; there are ${seen.map(describe).join(', ')}`,
  );
}

/** Never takes an earlier backup in place of a damaged one: the caller would lose writes without knowing it. */
async function findLast({ storage, all }: Search): Promise<Place | undefined> {
  const series = all.findLast(({ points }) => points.length > 0);
  return series && whole(storage, { series, point: await readPoint(storage, series.points.at(-1) ?? '') });
}

/**
 * Without a primary, the stores of different nodes can have the same position with other data. The latest backup that ends
 * there counts, and if it is damaged or pruned, no other series can stand in for it.
 */
async function findPosition(search: Search, to: string): Promise<Place | undefined> {
  const token = splitToken(to);
  const wanted = placeOf(token.place);
  const [ending, passing]: [Saved[], Saved[]] = [[], []];
  for await (const saved of search.backups()) {
    const { point } = saved;
    if (token.origin !== undefined && token.origin !== (point.origin ?? token.origin)) continue;
    if (comparePositions(point, wanted) === 0) ending.unshift(saved);
    else if (point.seq > wanted.seq && point.exactFrom <= wanted.seq) passing.push(saved);
  }
  const rivals = [...ending, ...search.damagedPoints.filter(({ seq }) => seq === wanted.seq)];
  const meant = search.all.findLast((series) => rivals.some((one) => one.series === series));
  const unordered: (Saved & Cut)[] = [];
  for (const saved of [...ending, ...passing]) {
    const { series, point } = saved;
    if (unordered.at(-1)?.series === series) continue;
    const found = await search.unlessDamaged(cut(search.storage, saved, ({ seq }) => seq > wanted.seq));
    if (found === undefined) continue;
    if (!found.hasOneOrder && series !== meant) {
      if (found.end.epoch === wanted.epoch) unordered.push({ ...saved, ...found });
      continue;
    }
    if (point.seq === wanted.seq) return { ...saved, seq: point.seq, scope: scopeOf(point) };
    if (found.isExact && found.end.epoch === wanted.epoch)
      return { ...saved, seq: found.end.seq, scope: point.causal ? 'store' : scopeOf(point) };
  }
  return meant === undefined && search.damage === undefined ? betweenBackups(unordered, wanted) : undefined;
}

/**
 * Without a primary, a position at which no backup ends has one meaning if all series that pass it have the same entries up
 * to there, and no pruned backup can have ended there.
 */
function betweenBackups(passing: readonly (Saved & Cut)[], wanted: Position): Place | undefined {
  const found = passing.find((one) => one.isExact && earlierSeqOf(one) < wanted.seq);
  if (found === undefined || passing.some(({ end }) => end.hash !== found.end.hash)) return undefined;
  return { series: found.series, point: found.point, seq: found.end.seq, scope: 'store' };
}

/**
 * A store may have lagged when it was backed up, or have had writes that a fail-over took back. So the search goes on until a
 * backup proves that it has all of a time, and later backups overrule earlier ones.
 */
async function findTime(search: Search, toMs: number): Promise<Place | undefined> {
  const { storage } = search;
  let best: (Place & { readonly end: Position }) | undefined;
  for await (const saved of search.backups()) {
    const { series, point } = saved;
    if (point.atMs < toMs) continue;
    if (best !== undefined && best.point.origin !== point.origin) break;
    if (point.beganMs !== undefined && (point.consensus === true || point.merged === true)) {
      // A snapshot knows nothing of the times before it.
      const place = point.beganMs <= toMs ? await search.unlessDamaged(whole(storage, saved)) : undefined;
      if (place !== undefined) return place;
      continue;
    }
    const found = await search.unlessDamaged(cut(storage, saved, ({ atMs }) => atMs > toMs));
    if (found === undefined) continue;
    const { end, next, isExact, hasOneOrder } = found;
    if (!hasOneOrder && best !== undefined && best.series !== series) break;
    if (best !== undefined && comparePositions(end, best.end) > 0) best = undefined;
    if (!isExact || beginsAfter(saved, found, toMs)) continue;
    if (!hasOneOrder && (await unlessCorrupt(hasLagged(storage, saved, end.seq, toMs))) === true) continue;
    const isProven =
      (next !== undefined && next.seq <= (point.commit ?? Infinity)) ||
      (point.scope === 'group' && (point.beganMs ?? 0) > toMs);
    best = { ...saved, seq: end.seq, end, scope: isProven && hasOneOrder ? 'group' : 'store' };
    if (isProven || (!hasOneOrder && next !== undefined)) break;
  }
  return best;
}

/** Whether a store was created or restored after a time. It does not know what the group wrote until then. */
function beginsAfter({ point }: Saved, { end, next, hasOneOrder, isUndated }: Cut, toMs: number): boolean {
  // The first epoch of a restored group is the time of its restore.
  if (hasOneOrder) return next !== undefined && next.epoch > Math.max(end.epoch, toMs);
  // Only the name that such a store takes has a time. In release 4 it had none.
  return next?.key === '' || (isUndated && toMs < (point.beganMs ?? 0));
}

async function whole(storage: BackupStorage, saved: Saved): Promise<Place> {
  await cut(storage, saved, () => false);
  return { ...saved, seq: saved.point.seq, scope: scopeOf(saved.point) };
}

/** A backup, cut before its first entry that is too late. */
interface Cut {
  readonly end: Position & Partial<Pick<Entry, 'hash'>>;
  readonly next: Entry | undefined;
  /** Whether no entry before the cut is missing, and the cut is not inside a transaction. */
  readonly isExact: boolean;
  /** Whether all nodes of the group have the same log. */
  readonly hasOneOrder: boolean;
  /** Whether there is data before the cut but no time, as in the entries of a merged backup. */
  readonly isUndated: boolean;
}

async function cut(
  storage: BackupStorage,
  { series, point }: Saved,
  isTooLate: (entry: Entry) => boolean,
): Promise<Cut> {
  let end = START;
  let next: Entry | undefined;
  let [hasOneOrder, hasData, hasTime] = [true, false, false];
  for await (const { entries } of chunksTo(storage, series, point)) {
    for (const entry of entries) {
      if (entry.key === '' && entry.value !== undefined) hasOneOrder = false;
      if (next === undefined && isTooLate(entry)) next = entry;
      if (next !== undefined) continue;
      end = entry;
      hasData ||= entry.key !== '';
      hasTime ||= entry.atMs > 0;
    }
  }
  const isWhole = end.seq >= point.exactFrom || end.seq === point.seq;
  // A disk that had no data yet may have been a new one in an old group.
  const isExact = isWhole && !continues(end) && (hasOneOrder || hasData || next === undefined);
  return { end, next, isExact, hasOneOrder, isUndated: hasData && !hasTime };
}

/** Whether a store without a primary got writes from before a time only after it, so that it did not have the group's state. */
async function hasLagged(
  storage: BackupStorage,
  saved: Saved,
  endSeq: number,
  toMs: number,
): Promise<boolean> {
  const { series, point } = (await latestBackup(storage, [saved.series])) ?? saved;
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
