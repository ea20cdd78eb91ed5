import { optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { VersionVector } from '@quorate/logical-clocks';
import { type Entry, memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import { boundedStore } from '../stores/bounded-store.js';
import type { Point } from '../core/backup-format.js';
import { decodeChange } from '../core/causal.js';
import { splitToken } from '../core/group-token.js';
import { chain, continues, formatToken, hasAttributes, parseToken, type Position } from '../core/position.js';
import { decodeVersions } from '../core/versions.js';
import { randomName } from '../support/random-name.js';
import { EXTENDED_FORMAT, type LogNotes, notesOf } from '../log/notes.js';
import type { BackupPoint } from './backup.js';
import { fillLog, isLog, keyCountOf, type NodeData, snapshotOf } from './consensus.js';
import { BackupError, chunksTo, listSeries, readPoint, type Series } from './series.js';
import { BACKUP_TIMEOUT_MS, type BackupStorage, boundedStorage } from './storage.js';

const PAGE_BYTES = 4 * 1024 * 1024;

/** Options of {@link restore}. */
export interface RestoreOptions {
  /**
   * The place to restore: the position of a backup, a time or, with a primary, the token of a write.
   * A time stands for the last state
   * before the first write that came later, by the clock of the node that took it. A replicated log can only be
   * restored to the position of a backup. For a time at which a backup was running, the last writes come from the next
   * backup of its series, and are missing if that does not have them.
   * @defaultValue the last backup
   */
  readonly to?: string | Date;
  /** Ends the call early. The next one for the same place continues where it stopped. */
  readonly signal?: AbortSignal;
  /** Called after each file, with the place that was reached and the one to reach. */
  readonly onProgress?: (progress: { readonly seq: number; readonly last: number }) => void;
  /**
   * The deadline of each call to the store and to the storage, in milliseconds.
   * @defaultValue 120_000
   */
  readonly timeoutMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Pick<Runtime, 'randomBytes'> | Runtime;
}

/**
 * Restores a backup into an empty store. Every file is checked before the first byte is written. Afterwards start a group
 * with this store and with empty ones for its other members: they copy it once all have met. A group that still has
 * its data refuses the store: to replace one node, give it an empty store instead.
 *
 * If it was interrupted, also by a crash, call it again: for the same place it continues, for another one it begins anew. No
 * node starts with the store before that.
 *
 * In the mode consensus, start a new group and pass the log of one node. Keep users away until the call has resolved:
 * they would see a part of the data. Tokens and versions of the old group mean nothing in the new one.
 * @throws BackupError if the backup is corrupt, has no such place, or the store is not empty
 */
export async function restore(
  storage: BackupStorage,
  data: NodeData,
  options: RestoreOptions = {},
): Promise<Pick<BackupPoint, 'series' | 'position'>> {
  optionNames('options', options, {
    to: true,
    signal: true,
    onProgress: true,
    timeoutMs: true,
    runtime: true,
  });
  const { timeoutMs = BACKUP_TIMEOUT_MS } = options;
  const clock = clockOf(options);
  const bounded = boundedStorage(storage, clock, timeoutMs);
  return isLog(data)
    ? restoreLog(bounded, data, options)
    : restoreStore(bounded, boundedStore(data, clock, timeoutMs), options);
}

const clockOf = ({ runtime }: RestoreOptions): Runtime =>
  runtime !== undefined && 'setTimer' in runtime ? runtime : systemRuntime;

async function restoreLog(
  storage: BackupStorage,
  log: Exclude<NodeData, ReplicaStore>,
  { onProgress, ...options }: RestoreOptions,
): ReturnType<typeof restore> {
  const place = await find(storage, options.to);
  checkMode(place, log);
  const scratch = memoryStore();
  await copy(storage, place, scratch, options);
  await fillLog(log, scratch, nameOf(place), clockOf(options), (seq) => {
    onProgress?.({ seq, last: place.seq });
    options.signal?.throwIfAborted();
  });
  return { series: place.series.id, position: formatToken(place.point) };
}

async function restoreStore(
  storage: BackupStorage,
  store: ReplicaStore,
  options: RestoreOptions,
): ReturnType<typeof restore> {
  const head = await store.load();
  const { restoring } = notesOf(head);
  if (restoring === undefined && (head.last !== undefined || head.epoch > 0))
    throw new BackupError('STORE_NOT_EMPTY', 'the store has data: restore into an empty one');
  const place = await find(storage, options.to);
  checkMode(place, store);
  if (restoring !== undefined && restoring !== nameOf(place))
    await store.truncate(head, head.last?.seq ?? 0, 0);
  const end = await copy(storage, place, store, options);
  return { series: place.series.id, position: formatToken(end) };
}

function checkMode({ series, point: { consensus = false } }: Place, data: NodeData): void {
  if (consensus === isLog(data)) return;
  const kind = consensus ? 'a replicated log' : 'a store';
  throw new BackupError('WRONG_MODE', `${series.id} is the backup of ${kind}: pass ${kind}`);
}

/** The result of {@link verifyBackup}. */
export interface VerifiedBackup {
  readonly series: string;
  readonly position: string;
  readonly keys: number;
}

/**
 * Checks the last backup: reads all its files, restores it into a store in memory, and compares that with `live`, the
 * store or log that it was made from.
 * @throws BackupError `BACKUP_CORRUPT` with the file or the key that differs
 */
export async function verifyBackup(
  storage: BackupStorage,
  live?: NodeData,
  options: Pick<RestoreOptions, 'signal' | 'onProgress'> = {},
): Promise<VerifiedBackup> {
  optionNames('options', options, { signal: true, onProgress: true });
  const isStore = live !== undefined && !isLog(live);
  return verify(
    boundedStorage(storage, systemRuntime),
    isStore ? boundedStore(live, systemRuntime, BACKUP_TIMEOUT_MS) : live,
    options,
  );
}

async function verify(
  storage: BackupStorage,
  live: NodeData | undefined,
  options: RestoreOptions,
): Promise<VerifiedBackup> {
  const scratch = memoryStore();
  const place = await find(storage, undefined);
  if (live !== undefined) checkMode(place, live);
  const position = formatToken(await copy(storage, place, scratch, options));
  const store = live !== undefined && isLog(live) ? await snapshotOf(live, () => 0) : live;
  const keys = new Set<string>();
  for (let after = 0; ;) {
    const page = await scratch.read(after, Infinity);
    for (const { key } of page) if (key !== '') keys.add(key);
    const end = page.at(-1);
    if (end === undefined) break;
    after = end.seq;
  }
  for (const key of live === undefined ? [] : keys) {
    const [copied, original] = [await scratch.get(key), await store?.get(key)];
    // The key may have been written again, or deleted and forgotten, since the backup.
    if (original === undefined || copied === undefined || original.seq > copied.seq) continue;
    if (original.seq < copied.seq || original.hash !== copied.hash)
      throw new BackupError('BACKUP_CORRUPT', `${JSON.stringify(key)} is not what the store has`);
  }
  // The store's entries up to the end of the backup were all there when it was made.
  for (let after = 0; store !== undefined && after < place.seq;) {
    const page = await store.read(after, PAGE_BYTES);
    const lacking = page.find(
      ({ key, seq, value }) => seq <= place.seq && key !== '' && value !== undefined && !keys.has(key),
    );
    if (lacking !== undefined && (await store.get(lacking.key))?.seq === lacking.seq)
      throw new BackupError(
        'BACKUP_CORRUPT',
        `${JSON.stringify(lacking.key)} is in the store, and not in the backup`,
      );
    after = page.at(-1)?.seq ?? place.seq;
  }
  let count = 0;
  for (const key of keys) count += keyCountOf(await scratch.get(key));
  return { series: place.series.id, position, keys: count };
}

interface Place {
  readonly series: Series;
  readonly point: Point;
  /** The last entry to restore. */
  readonly seq: number;
}

/** Tells an interrupted call from one for another place, or from later files. */
const nameOf = ({ series, point, seq }: Place): string =>
  `${series.id}/${String(point.seq)} to ${String(seq)}`;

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

/** Finds the files for a place, and checks all of them. */
async function find(storage: BackupStorage, to: string | Date | undefined): Promise<Place> {
  const all = await listSeries(storage);
  const token = typeof to === 'string' ? splitToken(to) : undefined;
  const wanted = token && placeOf(token.place);
  const known: string[] = [];
  for (const series of to === undefined ? [...all].reverse() : all) {
    let found: Place | undefined;
    for (const file of to === undefined ? series.points.slice(-1) : series.points) {
      const point = await readPoint(storage, file);
      known.push(`${formatToken(point)} (${new Date(point.atMs).toISOString()})`);
      if (token?.origin !== undefined && token.origin !== (point.origin ?? token.origin)) continue;
      if (wanted !== undefined && point.seq < wanted.seq) continue;
      if (to instanceof Date && point.atMs < to.getTime()) continue;
      let end: Pick<Entry, 'epoch' | 'seq'> = { epoch: 0, seq: 0 };
      let [later, isInTransaction] = [false, false];
      for await (const { entries } of chunksTo(storage, series, point)) {
        for (const entry of entries) {
          later ||= to instanceof Date && entry.atMs > to.getTime();
          if (!later && entry.seq <= (wanted?.seq ?? point.seq))
            [end, isInTransaction] = [entry, continues(entry)];
        }
      }
      const exact = (wanted ?? end).seq >= point.exactFrom || end.seq === point.seq;
      if (exact && !isInTransaction && (wanted === undefined || wanted.epoch === end.epoch))
        found = { series, point, seq: wanted?.seq ?? end.seq };
      // A backup lacks the writes that came while it stored its files. Only a later entry shows that it has all of a time.
      if (found !== undefined && (later || !(to instanceof Date))) break;
    }
    if (found !== undefined) return found;
  }
  throw new BackupError(
    'BACKUP_MISSING',
    known.length === 0
      ? 'there is no finished backup'
      : `no backup has ${to instanceof Date ? to.toISOString() : String(to)}; there are ${known.join(', ')}`,
  );
}

/** Copies the entries that the store does not have yet. Returns the last one. */
async function copy(
  storage: BackupStorage,
  place: Place,
  store: ReplicaStore,
  options: RestoreOptions,
): Promise<Pick<Entry, 'epoch' | 'seq'>> {
  const { signal, onProgress, runtime = systemRuntime } = options;
  const { series, point, seq } = place;
  let { last, epoch } = await store.load();
  let [namesDisk, extended] = [false, false];
  let applied = VersionVector.empty;
  const append = async (entries: readonly Entry[], done: boolean): Promise<void> => {
    const end = entries.at(-1) ?? last;
    if (end === undefined) return;
    const causal = { ready: done, applied: Buffer.from(applied.encode()).toString('base64url'), pulled: {} };
    const notes: LogNotes = {
      commit: end.seq,
      compacted: seq,
      reaped: seq,
      completeAt: 0,
      lineage: { disk: randomName(runtime), began: 'restored', parent: point.origin ?? '' },
      ...(extended && { extended, format: EXTENDED_FORMAT }),
      ...(point.causal && { causal }),
      ...(!done && { restoring: nameOf(place) }),
    };
    // The old group used the next epochs too. With the time as its epoch, no token or version of the lost writes fits the new log.
    epoch = Math.max(epoch, end.epoch, done && !namesDisk ? Math.floor(clockOf(options).now()) : 0);
    await store.append({ epoch, notes: JSON.stringify(notes) }, last?.seq ?? 0, entries);
    last = end;
  };
  const deleted = new Map(point.deleted);
  for await (const chunk of chunksTo(storage, series, point)) {
    signal?.throwIfAborted();
    const entries = chunk.entries.filter((entry) => entry.seq <= seq);
    extended ||= entries.some(hasAttributes);
    for (const { key, value } of entries) {
      if (value === undefined) continue;
      if (key === '') namesDisk = true;
      else if (point.causal) {
        const { at, counter, expiresAtMs, expired } = decodeChange(value);
        extended ||= (expiresAtMs ?? expired) !== undefined;
        if (counter > applied.get(at.node)) applied = applied.with(at.node, counter);
      } else if (namesDisk) {
        extended ||= decodeVersions(value).values.some(({ expiresAtMs }) => expiresAtMs !== undefined);
      }
    }
    const after = last?.seq ?? 0;
    const missing = entries.filter((entry) => entry.seq > after && entry.seq > (deleted.get(entry.key) ?? 0));
    if (missing.length === 0) continue;
    await append(missing, false);
    onProgress?.({ seq: missing.at(-1)?.seq ?? after, last: seq });
  }
  // A node that numbers its own writes must go on under a new name: it has forgotten those after the backup.
  const mark = { epoch: last?.epoch ?? 1, atMs: 0, key: '', value: runtime.randomBytes(9) };
  await append(namesDisk ? [chain(last ?? { seq: 0, hash: '' }, mark)] : [], true);
  return last ?? { epoch: 0, seq: 0 };
}
