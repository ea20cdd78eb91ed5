import { InvalidOptionError } from '@quorate/runtime';
import { isBytes } from '@quorate/runtime/internal';
import type { Key } from '../placement.js';
import { fnv1a } from './fnv1a.js';
import type { HashFunction } from './hash-function.js';
import { md5 } from './md5.js';
import { murmur3 } from './murmur3.js';
import { xxh32 } from './xxh32.js';

/** The built-in hash functions. */
export type HashName = 'xxh32' | 'murmur3' | 'fnv1a' | 'md5';

const BUILT_IN: Readonly<Record<HashName, HashFunction>> = { xxh32, murmur3, fnv1a, md5 };

/** Returns the hash function of that name, or checks the given one. */
export function hashOption(option: string, value: HashName | HashFunction): HashFunction {
  if (typeof value === 'string') {
    if (Object.hasOwn(BUILT_IN, value)) return BUILT_IN[value];
  } else if (isHashFunction(value)) {
    return value;
  }
  throw new InvalidOptionError(
    option,
    value,
    `${Object.keys(BUILT_IN)
      .map((name) => JSON.stringify(name))
      .join(', ')} or a HashFunction with a name of 1 to 32 characters`,
  );
}

function isHashFunction(value: unknown): value is HashFunction {
  if (typeof value !== 'object' || value === null) return false;
  const { name, string, bytes } = value as Partial<HashFunction>;
  return (
    typeof name === 'string' &&
    /^[\x21-\x7e]{1,32}$/.test(name) &&
    typeof string === 'function' &&
    typeof bytes === 'function'
  );
}

/** Hashes a string or bytes to an unsigned 32-bit integer, even if a custom hash function returns signed ones. */
export function hashKey(hash: HashFunction, seed: number, key: Key): number {
  if (typeof key === 'string') return hash.string(key, seed) >>> 0;
  if (isBytes(key)) return hash.bytes(key, seed) >>> 0;
  throw new InvalidOptionError('key', key, 'a string or a Uint8Array');
}

/** Spreads the bits of a 32-bit integer over all of them; a bijection (fmix32 of A. Appleby's MurmurHash3). */
export function mix32(value: number): number {
  let h = value;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
