/**
 * Recognises built-in values. `instanceof` alone misses those of another realm, as under Jest, and those whose global class was
 * replaced, as by fake timers, a promise library or a web server.
 */

/** Whether this is an object or a function, with any prototype or none. */
export function isObject(value: unknown): value is object {
  return (typeof value === 'object' && value !== null) || typeof value === 'function';
}

/** Whether this is an object literal. */
export function isPlainObject(value: unknown): boolean {
  const prototype: unknown = isObject(value) ? Object.getPrototypeOf(value) : null;
  return prototype !== null && Object.getPrototypeOf(prototype) === null;
}

/** A subclass may have a tag of its own, and then only `instanceof` finds it. */
function isA(value: unknown, tag: string, type: abstract new (...args: never[]) => unknown): boolean {
  return isObject(value) && (value instanceof type || Object.prototype.toString.call(value) === tag);
}

/** Whether this is a `Uint8Array`. */
export function isBytes(value: unknown): value is Uint8Array {
  return isA(value, '[object Uint8Array]', Uint8Array);
}

/** Whether this is an `ArrayBuffer`. */
export function isArrayBuffer(value: unknown): value is ArrayBuffer {
  return isA(value, '[object ArrayBuffer]', ArrayBuffer);
}

/** Whether this is a `Date`. */
export function isDate(value: unknown): value is Date {
  return isA(value, '[object Date]', Date);
}

/** Whether this is a `Map`. */
export function isMap(value: unknown): value is Map<unknown, unknown> {
  return isA(value, '[object Map]', Map);
}

/** Whether this is a `Set`. */
export function isSet(value: unknown): value is Set<unknown> {
  return isA(value, '[object Set]', Set);
}

/** Whether this is a `RegExp`. */
export function isRegExp(value: unknown): value is RegExp {
  return isA(value, '[object RegExp]', RegExp);
}

/** Whether this is a `URL`. */
export function isUrl(value: unknown): value is URL {
  return isA(value, '[object URL]', URL);
}

/** Whether this is an `AbortSignal`. */
export function isAbortSignal(value: unknown): value is AbortSignal {
  return isA(value, '[object AbortSignal]', AbortSignal);
}

/** Whether this is a `Promise`. */
export function isPromise(value: unknown): value is Promise<unknown> {
  return isA(value, '[object Promise]', Promise);
}
