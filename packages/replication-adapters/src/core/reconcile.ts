/**
 * Finds the point where a replica's log diverges from the primary's.
 *
 * Both agree up to the replica's `commit`. After that, the replica may have entries that no later primary took over.
 * The primary's log may have gaps where entries were compacted, so a missing entry does not prove a fork; its epoch
 * does. Each epoch has one writer and begins with a mark that is never compacted, so an entry belongs to the primary's
 * log exactly if that log was in the same epoch at that place.
 */
import type { Entry } from '../store.js';

/** A range of the primary's log. */
export interface EntryRange {
  /** The primary's epoch at the place just before the range. */
  readonly epochBefore: number;
  readonly entries: readonly Entry[];
  /** The last entry of the whole log. */
  readonly last: number;
}

/** The place of the first entry of `local` that is not in the primary's log; undefined if all of them are. */
export function forkIn(
  local: readonly Entry[],
  { epochBefore, entries, last }: EntryRange,
): number | undefined {
  let epoch = epochBefore;
  let next = 0;
  for (const mine of local) {
    if (mine.seq > last) return mine.seq;
    let theirs = entries[next];
    while (theirs !== undefined && theirs.seq <= mine.seq) {
      epoch = theirs.epoch;
      // Only a bug or a tampered store can produce two different entries for one place in one epoch.
      if (theirs.seq === mine.seq && theirs.hash !== mine.hash) return mine.seq;
      theirs = entries[++next];
    }
    if (epoch !== mine.epoch) return mine.seq;
  }
  return undefined;
}
