// Callers of `get` may change what they got, as `sort` does, and may compare it by identity. So it is neither frozen nor
// copied at each call: they share one copy until one of them changes it.
import { isDeepStrictEqual } from 'node:util';
import { isPlainObject } from '../core/json-values.js';

/** Hands out copies of values, and keeps the originals from change. */
export class LentValues {
  readonly #copies = new WeakMap<object, unknown>();

  /** A copy that equals `value`: the same one as before, unless that was changed. */
  lend(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value;
    if (!isDeepStrictEqual(this.#copies.get(value), value)) this.#copies.set(value, copyOf(value, new Map()));
    return this.#copies.get(value);
  }
}

/** Copies lists and plain objects. What has a class or methods may have a state of its own, and stays itself. */
function copyOf(value: unknown, seen: Map<unknown, unknown>): unknown {
  if (seen.has(value)) return seen.get(value);
  const isList = Array.isArray(value) && value.constructor.name === 'Array';
  if (!isList && !isPlainObject(value)) return value;
  const parts = Object.entries(value as object);
  if (parts.some(([, part]) => typeof part === 'function')) return value;
  const copy: object = Array.isArray(value) ? value.slice() : { ...(value as object) };
  Object.setPrototypeOf(copy, Object.getPrototypeOf(value) as object | null);
  seen.set(value, copy);
  for (const [name, part] of parts) Reflect.set(copy, name, copyOf(part, seen));
  return copy;
}
