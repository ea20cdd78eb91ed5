/** Ranges of keys, in the order of their bytes in UTF-8. */
import { compareUtf8 } from '@quorate/runtime/internal';
import type { KeyRange } from '../store.js';

/** Keys have no control characters, so none is below this text. The empty key, which is the node's own, is. */
const LOWEST = ' ';
const [LAST_BEFORE_SURROGATES, FIRST_AFTER_SURROGATES, LAST_CODE_POINT] = [0xd7ff, 0xe000, 0x10ffff];

/** The keys that have a prefix and are within bounds. */
export function rangeOf(prefix = '', from = '', before?: string): KeyRange {
  const ends = [endOfPrefix(prefix), before].filter((end) => end !== undefined);
  return {
    from: [LOWEST, prefix, from].sort(compareUtf8).at(-1) ?? LOWEST,
    before: ends.sort(compareUtf8)[0],
  };
}

/** The rest of a range behind one of its keys. */
export const rangeAfter = ({ before }: KeyRange, key: string): KeyRange => ({ from: key + LOWEST, before });

export function isInRange({ from, before }: KeyRange, key: string): boolean {
  return compareUtf8(key, from) >= 0 && (before === undefined || compareUtf8(key, before) < 0);
}

/** The lowest text above all that begin with a prefix; undefined if there is none. */
function endOfPrefix(prefix: string): string | undefined {
  const points = Array.from(prefix, (character) => character.codePointAt(0) ?? 0);
  while (points.at(-1) === LAST_CODE_POINT) points.pop();
  const last = points.pop();
  if (last === undefined) return undefined;
  return String.fromCodePoint(...points, last === LAST_BEFORE_SURROGATES ? FIRST_AFTER_SURROGATES : last + 1);
}
