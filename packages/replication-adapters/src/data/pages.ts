import { rangeAfter } from '../core/key-range.js';
import type { KeyRange } from '../store.js';
import type { Page } from './source.js';

/** A page ends once its values have this many bytes. */
const PAGE_BYTES = 4 * 1024 * 1024;
/** A page ends after this many keys without a value, so that its cost does not depend on what was deleted. */
export const MAX_SKIPPED = 1_000;
const READS_AT_ONCE = 32;

/** How a mode lists and reads its keys. */
export interface PageReader<R> {
  /** Up to `limit` keys, which include all that have a value up to `last`. */
  keys(range: KeyRange, limit: number): Promise<Page<string>>;
  /** Undefined if the key has no value. */
  read(key: string): Promise<{ readonly item: R; readonly bytes: number } | undefined>;
}

/** The first keys of a range as a page, from a list of up to `limit + 1` of them. */
export function firstKeys(keys: readonly string[], limit: number): Page<string> {
  return { items: keys.slice(0, limit), last: keys.length > limit ? keys[limit - 1] : undefined };
}

/** Collects the first `limit` keys of a range that have a value. */
export async function readPage<R>(range: KeyRange, limit: number, reader: PageReader<R>): Promise<Page<R>> {
  const items: R[] = [];
  let [bytes, skipped] = [0, 0];
  for (let rest = range; ;) {
    const { items: keys, last } = await reader.keys(rest, Math.max(limit - items.length, skipped));
    for (let at = 0; at < keys.length;) {
      const some = keys.slice(at, at + Math.min(READS_AT_ONCE, Math.max(limit - items.length, skipped)));
      for (const found of await Promise.all(some.map((key) => reader.read(key)))) {
        const key = keys[at++];
        if (found === undefined) skipped++;
        else items.push(found.item);
        bytes += found?.bytes ?? 0;
        if (items.length === limit || bytes >= PAGE_BYTES || skipped >= MAX_SKIPPED)
          return { items, last: at === keys.length ? last : key };
      }
    }
    if (last === undefined) return { items, last };
    rest = rangeAfter(range, last);
  }
}
