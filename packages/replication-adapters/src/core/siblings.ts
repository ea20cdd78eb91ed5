/** Writes that replace only the versions that their writer saw, and versions that expire. */
import { VersionVector } from '@quorate/logical-clocks';
import { isDue } from './transactions.js';
import { compareTimes, type Version, type Versions, type WriteTime } from './versions.js';

/**
 * A version set needs consecutive numbers for the siblings of one writer, so such a write cannot have the writer's next
 * number. The set gets that number under the writer's name with this ending, so that members still see how far it has come.
 */
const TALLY = '+';

/** The writer that a name in a context counts for. */
export const writerOf = (name: string): string =>
  name.endsWith(TALLY) ? name.slice(0, -TALLY.length) : name;

/** Adds a write that replaces the versions in `context`. `highest` is the highest number that the writer has used. */
export function writeInContext(
  known: Versions,
  context: VersionVector,
  version: Version,
  { writer, highest }: { readonly writer: string; readonly highest: number },
): Versions {
  const rest = known.discard(context);
  const number = Math.max(highest, rest.context.get(writer));
  const hasOwn = rest.siblings.some(({ dot }) => dot.node === writer);
  const passed = VersionVector.from([hasOwn ? [writer + TALLY, number + 1] : [writer, number]]);
  return rest.discard(passed).write(VersionVector.empty, version, writer);
}

/** The time of a deletion that loses against every value, so that `merge` gets all which its writer did not see. */
export const BEFORE_ALL: WriteTime = { atMs: 0, logical: 0 };

/**
 * A version as readers see it at a time. One that has expired counts as a deletion that was made when it was written, so an
 * older concurrent value does not take its place. In a group that `merges`, the other values stay.
 */
export function seenAt(version: Version, nowMs: number, merges: boolean): Version {
  if (!isDue(version.expiresAtMs, nowMs)) return version;
  const { atMs, logical } = merges ? BEFORE_ALL : version;
  return { atMs, logical, value: undefined };
}

/** The versions that can be removed once they are due: of each writer, those before its first value that lasts longer. */
function removable(versions: Versions, nowMs: number): Versions['siblings'] {
  const blocked = new Set<string>();
  return versions.siblings.filter(({ dot, value }) => {
    if (value.value !== undefined && !isDue(value.expiresAtMs, nowMs)) blocked.add(dot.node);
    return !blocked.has(dot.node);
  });
}

/** The next time at which {@link expiryWrite} has something to remove. */
export function nextExpiry(versions: Versions): number | undefined {
  const firsts = new Map<string, number>();
  for (const { dot, value } of versions.siblings)
    if (value.value !== undefined && !firsts.has(dot.node))
      firsts.set(dot.node, value.expiresAtMs ?? Infinity);
  const atMs = Math.min(...firsts.values());
  return atMs === Infinity ? undefined : atMs;
}

/** The deletion that removes expired versions for good, and leaves concurrent ones alone. Undefined if none is due. */
export function expiryWrite(
  versions: Versions,
  nowMs: number,
  merges: boolean,
): { readonly version: Version; readonly context: VersionVector } | undefined {
  const gone = removable(versions, nowMs);
  if (gone.every(({ value }) => value.value === undefined)) return undefined;
  const version = gone
    .map(({ value }) => seenAt(value, nowMs, merges))
    .reduce((a, b) => (compareTimes(a, b) < 0 ? b : a));
  return { version, context: VersionVector.from(new Map(gone.map(({ dot }) => [dot.node, dot.counter]))) };
}
