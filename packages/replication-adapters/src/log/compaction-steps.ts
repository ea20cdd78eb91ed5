/**
 * The order in which a log is compacted. Every step leaves a right store, so a compaction may end after any of them.
 *
 * 1. A gap is noted before it is made. If the note claims too many, a replica only asks again; if it claimed too few, the
 *    replica would miss entries.
 * 2. So `compacted` does not prove that replaced entries are gone: the work may have been interrupted, or the note copied from
 *    the primary. The keys of a range are checked again when its tombstones are dropped.
 * 3. The values that these tombstones deleted go before `reaped` rises. A reader that has copied such a value then sees `reaped`
 *    rise afterwards, and knows that it may miss the deletion.
 */
import type { ReplicaStore } from '../store.js';
import type { LogNotes } from './notes.js';

/** The most positions that one call to the store covers. With default options, an ordinary compaction has half as many. */
const STEP_ENTRIES = 20_000;

type Gaps = Pick<LogNotes, 'compacted' | 'reaped'>;
type Step = { readonly note: Gaps } | { readonly remove: Parameters<ReplicaStore['compact']> };

/** The steps that remove replaced entries up to `to`, and tombstones up to `reap`, which is not above it. */
export function* compactionSteps({ compacted, reaped }: Gaps, to: number, reap: number): Generator<Step> {
  if (to > compacted) yield { note: { compacted: to, reaped } };
  for (const [after, end] of ranges(reaped, reap)) {
    yield removeReplaced(after, end);
    yield { note: { compacted: to, reaped: end } };
    // Checks the keys in the same atomic step too, because the store may have been set back since.
    yield { remove: [end, end, { to: after, reap: after }] };
  }
  for (const [after, end] of ranges(Math.max(compacted, reap), to)) yield removeReplaced(after, end);
}

/** The gaps that either of two notes admits. */
export function gapsOfBoth(one: Gaps, other: Gaps): Gaps {
  return { compacted: Math.max(one.compacted, other.compacted), reaped: Math.max(one.reaped, other.reaped) };
}

function removeReplaced(after: number, end: number): Step {
  return { remove: [end, 0, { to: after, reap: 0 }] };
}

function* ranges(from: number, to: number): Generator<readonly [after: number, end: number]> {
  for (let after = from; after < to; after += STEP_ENTRIES) yield [after, Math.min(to, after + STEP_ENTRIES)];
}
