/**
 * Watches in the modes without one order of writes. Each node has its own log, so a place is only good on the node that
 * gave it, and each entry has the whole state of its key.
 */
import type { Place } from '../core/data-tokens.js';
import { isInRange } from '../core/key-range.js';
import type { Item } from './contract.js';
import type { LogNotes } from '../log/notes.js';
import type { ReplicaLog } from '../log/replica-log.js';
import type { KeyRange } from '../store.js';
import { type Changes, noChanges, WATCH_WAIT_MS } from './source.js';

/** The names of a group's history. */
export const historiesOf = ({ lineage: { origin } }: ReplicaLog): string[] =>
  origin === undefined ? [] : [origin.id];

/** The end of a log. `writer` is the node's name for its writes, which changes if the store may have been set back. */
export const endOf = ({ last }: ReplicaLog, writer: string): Place => ({
  history: writer,
  seq: last.seq,
  text: last.hash,
});

/** As `DataSource.changes`. `itemOf` returns undefined for a deletion, and null for a value that watches leave out. */
export async function changesIn<T>(
  { log, writer }: { readonly log: ReplicaLog; readonly writer: string },
  {
    range,
    after,
    signal,
  }: { readonly range: KeyRange; readonly after: Place; readonly signal: AbortSignal | undefined },
  itemOf: (key: string, stored: Uint8Array) => Item<T> | undefined | null,
): Promise<Changes<T> | undefined> {
  const isOwn = after.history === writer || (await log.watched.at(after.seq))?.hash === after.text;
  if (!isOwn || after.seq > log.last.seq) return undefined;
  if (after.seq === log.last.seq) {
    await log.grown.wait(WATCH_WAIT_MS, signal);
    return noChanges({ ...after, history: writer });
  }
  const entries = (await log.watched.pageAfter(after.seq)).filter(({ seq }) => seq <= log.last.seq);
  if (after.seq < (log.notes.forgotten ?? 0)) return undefined;
  let place = after;
  const changes = entries.flatMap(({ key, value, seq, hash }) => {
    place = { history: writer, seq, text: hash };
    // An entry without a value only forgets a deletion that came before.
    const item = value !== undefined && isInRange(range, key) ? itemOf(key, value) : null;
    return item === null ? [] : [{ key, item, place }];
  });
  return { changes, place, passed: entries.length };
}

/** The note for a write that forgets the deletions of these keys. A watch that has not passed them would miss them. */
export async function forgetting(
  log: ReplicaLog,
  keys: readonly string[],
): Promise<Pick<LogNotes, 'forgotten'>> {
  const entries = await Promise.all(keys.map((key) => log.get(key)));
  return {
    forgotten: entries.reduce((most, entry) => Math.max(most, entry?.seq ?? 0), log.notes.forgotten ?? 0),
  };
}
