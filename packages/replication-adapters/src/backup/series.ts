import { QuorateError } from '@quorate/runtime';
import {
  type Chunk,
  type ChunkIndex,
  decodeChunk,
  decodeIndex,
  indexOf,
  decodePoint,
  MalformedBytesError,
  nameOfChunk,
  type Point,
} from '../core/backup-format.js';
import type { BackupStorage } from './storage.js';

/**
 * Why a backup cannot be used.
 *
 * - `BACKUP_CORRUPT`: a file was changed or is missing; use an earlier backup, and make a new full one
 * - `BACKUP_MISSING`: there is no backup, or none for the wanted place; the message names what there is
 * - `BACKUP_RUNNING`: another backup or pruning uses the storage; try again later
 * - `STORE_BEHIND`: the store lacks writes that the last backup has; back up another node, or pass the node instead of its store
 * - `STORE_PARTIAL`: the store has only a share of the group's keys; pass the node instead of its store
 * - `RESTORE_UNFINISHED`: the store to back up has only a part of a backup; call `restore` again first
 * - `STORE_INCOMPLETE`: the store to back up is still being filled, or changes all the time; try later, or another node
 * - `WRONG_GROUP`: the storage has the backups of another group; give each group a storage of its own
 * - `UNSUPPORTED`: without a primary, the token of a write is not a place in a backup; pass a position or a time
 * - `STORE_NOT_EMPTY`: data is only restored into an empty store
 * - `STORAGE_FAILED`: the object store refused a request or did not answer; the message has its reason
 * - `WRONG_MODE`: the backup of a replicated log only fits a log, and that of a store only a store
 */
export type BackupErrorCode =
  | 'BACKUP_CORRUPT'
  | 'BACKUP_MISSING'
  | 'BACKUP_RUNNING'
  | 'STORE_BEHIND'
  | 'STORE_PARTIAL'
  | 'RESTORE_UNFINISHED'
  | 'STORE_NOT_EMPTY'
  | 'WRONG_MODE'
  | 'STORE_INCOMPLETE'
  | 'WRONG_GROUP'
  | 'STORAGE_FAILED'
  | 'UNSUPPORTED';

/** A backup cannot be used. See {@link BackupErrorCode}. */
export class BackupError extends QuorateError {
  static override readonly brand: string = '@quorate/replication-adapters#BackupError';

  declare readonly code: BackupErrorCode;
}

/** One full backup with those that continue it. */
export interface Series {
  /** When it began, as in `2026-12-17T22.10.00.000Z`; the order of the names is that of time. */
  readonly id: string;
  /** The files of its chunks and points, by the place that they begin at or mark, in order. */
  readonly chunks: readonly string[];
  readonly points: readonly string[];
  /** All of its files. */
  readonly files: ReadonlySet<string>;
  /**
   * How many zeros begin the names of new files. A backup raises it while a write of a failed one may still arrive. Of two
   * files for one place the longer name counts, so a late write replaces nothing.
   */
  readonly fence: number;
}

const FILE = /^\d{4}-\d\d-\d\dT[\d.]+Z\/\d+\.(?:chunk|point|index|fence)$/;

/** All series, the oldest first. Files with other names are somebody else's. */
export async function listSeries(storage: BackupStorage): Promise<readonly Series[]> {
  const names = (await storage.list()).filter((one) => FILE.test(one)).sort(byPlace);
  const all = Map.groupBy(names, (name) => name.slice(0, name.indexOf('/')));
  return [...all]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([id, files]) => {
      const counting = (ending: string): string[] => [
        ...new Map(
          files.filter((name) => name.endsWith(ending)).map((name) => [placeOfFile(name), name]),
        ).values(),
      ];
      const fence = placeOfFile(counting('.fence').at(-1) ?? '/0.');
      return { id, chunks: counting('.chunk'), points: counting('.point'), files: new Set(files), fence };
    });
}

/** The number in the name of a file. */
export const placeOfFile = (name: string): number => Number(/\/(\d+)\./.exec(name)?.[1]);
const byPlace = (a: string, b: string): number => placeOfFile(a) - placeOfFile(b) || a.length - b.length;

/** The name of a chunk's index. */
export const indexFileOf = (chunkFile: string): string => chunkFile.replace(/chunk$/, 'index');

/** The result of `work`, or undefined if that meets a damaged file. A damaged backup must not prevent a new one. */
export function unlessCorrupt<T>(
  work: Promise<T>,
  onDamage?: (error: BackupError) => void,
): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (!(error instanceof BackupError) || error.code !== 'BACKUP_CORRUPT') throw error;
    onDamage?.(error);
    return undefined;
  });
}

/** Reads a file and checks it. Throws `BACKUP_CORRUPT`. */
async function read<T>(storage: BackupStorage, name: string, decode: (bytes: Uint8Array) => T): Promise<T> {
  const bytes = await storage.get(name);
  if (bytes === undefined) throw new BackupError('BACKUP_CORRUPT', `${name} is missing`);
  try {
    return decode(bytes);
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    throw new BackupError('BACKUP_CORRUPT', `${name} was changed since it was written: ${error.message}`, {
      cause: error,
    });
  }
}

export const readPoint = (storage: BackupStorage, name: string): Promise<Point> =>
  read(storage, name, decodePoint);

export const readChunk = (
  storage: BackupStorage,
  name: string,
): Promise<{ readonly chunk: Chunk; readonly name: string }> =>
  read(storage, name, (bytes) => ({ chunk: decodeChunk(bytes), name: nameOfChunk(bytes) }));

/** The index of a chunk. Small chunks and those of earlier releases have no file for it, and are read themselves. */
export async function readIndex(
  storage: BackupStorage,
  series: Series,
  chunkFile: string,
): Promise<ChunkIndex> {
  const file = indexFileOf(chunkFile);
  const stored = series.files.has(file) ? await unlessCorrupt(read(storage, file, decodeIndex)) : undefined;
  if (stored !== undefined) return stored;
  const { name, chunk } = await readChunk(storage, chunkFile);
  return indexOf(name, chunk.entries);
}

/** A backup. */
export interface Saved {
  readonly series: Series;
  readonly point: Point;
}

/** All backups, the latest first, without those whose points are damaged. */
export async function* lastBackups(storage: BackupStorage, all: readonly Series[]): AsyncGenerator<Saved> {
  for (const series of [...all].reverse()) {
    for (const file of [...series.points].reverse()) {
      const point = await unlessCorrupt(readPoint(storage, file));
      if (point !== undefined) yield { series, point };
    }
  }
}

/** The latest backup of which no file is damaged. Reads all of its files. */
export async function latestWholeBackup(
  storage: BackupStorage,
  all: readonly Series[],
): Promise<Saved | undefined> {
  const damagedAfter = new Map<Series, number>();
  for await (const { series, point } of lastBackups(storage, all)) {
    if (point.seq > (damagedAfter.get(series) ?? Infinity)) continue;
    let reached = 0;
    const readAll = async (): Promise<true> => {
      for await (const { entries } of chunksTo(storage, series, point))
        reached = entries.at(-1)?.seq ?? reached;
      return true;
    };
    if (await unlessCorrupt(readAll())) return { series, point };
    damagedAfter.set(series, reached);
  }
  return undefined;
}

/** The place of the last backup of a series, even if its point is damaged; 0 if it has none. */
export const endOf = ({ points }: Series): number => placeOfFile(points.at(-1) ?? '/0.');

/** The `earlierSeq` of a backup. If its release recorded none, the first backup of its series stands in. */
export const earlierSeqOf = ({ series, point }: Saved): number =>
  point.earlierSeq ?? placeOfFile(series.points[0] ?? '/0.');

/** The latest backup whose point can be read. */
export async function latestBackup(
  storage: BackupStorage,
  all: readonly Series[],
): Promise<Saved | undefined> {
  for await (const saved of lastBackups(storage, all)) return saved;
  return undefined;
}

/** Reads the chunks of a series up to a point, and checks that none is missing or of another series. */
export async function* chunksTo(
  storage: BackupStorage,
  series: Series,
  point: Pick<Point, 'chunk' | 'seq'>,
): AsyncGenerator<Chunk> {
  // The backup of an empty store has no chunk.
  if (point.chunk === '') return;
  let [previous, after] = ['', 0];
  for (const file of series.chunks) {
    const { chunk, name } = await readChunk(storage, file);
    if (chunk.previous !== previous || chunk.after !== after)
      throw new BackupError('BACKUP_CORRUPT', `${file} does not continue the file before it: one is missing`);
    yield chunk;
    if (name === point.chunk) return;
    previous = name;
    after = chunk.entries.at(-1)?.seq ?? after;
  }
  throw new BackupError('BACKUP_CORRUPT', `${series.id} ends before ${String(point.seq)}: a file is missing`);
}
