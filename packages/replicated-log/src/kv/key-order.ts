import { compareUtf8, SortedSet } from '@quorate/runtime/internal';

/** Only keys that both have such a code unit can differ in their order by UTF-16 and by UTF-8. */
const HIGH_UNIT = /[\ud800-\uffff]/;
const PAGE_KEYS = 256;

const compareUtf16 = (a: string, b: string): number => (a < b ? -1 : a === b ? 0 : 1);

/** The keys of a store in both of the orders that queries use. Most keys are kept once, in the order that is cheaper to compare. */
export class KeyOrder {
  readonly #plain = new SortedSet(compareUtf16);
  readonly #highByUtf16 = new SortedSet(compareUtf16);
  readonly #highByUtf8 = new SortedSet(compareUtf8);

  add(key: string): void {
    if (HIGH_UNIT.test(key)) for (const keys of [this.#highByUtf16, this.#highByUtf8]) keys.add(key);
    else this.#plain.add(key);
  }

  delete(key: string): void {
    if (HIGH_UNIT.test(key)) for (const keys of [this.#highByUtf16, this.#highByUtf8]) keys.delete(key);
    else this.#plain.delete(key);
  }

  /** The first `limit` keys from `lowest` on, by their bytes in UTF-8. */
  range(lowest: string, limit: number): string[] {
    return merge(this.#plain.from(lowest, limit), this.#highByUtf8.from(lowest, limit), compareUtf8, limit);
  }

  /** The first `limit` keys that begin with `prefix` and come behind `after`, by their UTF-16 code units. */
  list(prefix: string, after: string | undefined, limit: number): string[] {
    const lowest = after === undefined || after < prefix ? prefix : `${after}\0`;
    const of = (keys: SortedSet<string>): string[] => withPrefix(keys, prefix, lowest, limit);
    return merge(of(this.#plain), of(this.#highByUtf16), compareUtf16, limit);
  }
}

/** Reads in pages, because the prefix may end long before the limit. */
function withPrefix(keys: SortedSet<string>, prefix: string, lowest: string, limit: number): string[] {
  const found: string[] = [];
  for (let from = lowest; found.length < limit; from = `${found.at(-1) ?? ''}\0`) {
    const page = keys.from(from, Math.min(PAGE_KEYS, limit - found.length));
    for (const key of page) {
      if (!key.startsWith(prefix)) return found;
      found.push(key);
    }
    if (page.length === 0) break;
  }
  return found;
}

function merge(
  one: string[],
  other: readonly string[],
  compare: typeof compareUtf16,
  limit: number,
): string[] {
  return other.length === 0 ? one : one.concat(other).sort(compare).slice(0, limit);
}
