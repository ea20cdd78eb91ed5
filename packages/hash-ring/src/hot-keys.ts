import { integerOption, optionNames } from '@quorate/runtime';
import type { Key, Placement } from './placement.js';

/** Options of {@link cacheHotKeys}. */
export interface HotKeyOptions {
  /**
   * The most keys to remember.
   * @defaultValue 8192
   */
  readonly maxKeys?: number;
}

/**
 * Returns a `get` that remembers the owners of the most recently used string keys.
 *
 * It pays off for long keys, for slow strategies (rendezvous over many nodes, ketama's MD5) and for small sets of keys;
 * a ring's own lookup is about as fast as the cache. A placement never changes, so the cache is never stale: wrap each
 * new snapshot again.
 */
export function cacheHotKeys(
  placement: Placement,
  options: HotKeyOptions = {},
): (key: Key) => string | undefined {
  optionNames('cacheHotKeys', options, { maxKeys: true });
  // Uses two generations instead of a list by age: a key found in the older one moves to the newer one, and the older
  // one is dropped when the newer one is full.
  const half = Math.ceil(integerOption('maxKeys', options.maxKeys ?? 8192, { min: 2 }) / 2);
  let young = new Map<string, string | undefined>();
  let old = new Map<string, string | undefined>();
  return (key) => {
    if (typeof key !== 'string') return placement.get(key);
    let owner = young.get(key);
    if (owner !== undefined) return owner;
    owner = old.get(key) ?? placement.get(key);
    if (owner === undefined) return undefined;
    if (young.size >= half) {
      old = young;
      young = new Map();
    }
    young.set(key, owner);
    return owner;
  };
}
