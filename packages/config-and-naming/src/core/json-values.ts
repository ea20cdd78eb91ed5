// Published values travel as JSON. These functions find what JSON would change or cannot hold.

/** The most levels of lists and objects in one value. */
export const MAX_DEPTH = 100;

/** Whether a value has more than {@link MAX_DEPTH} levels, as one that contains itself has. */
export function isTooDeep(value: unknown, depth = 0): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false;
  return depth === MAX_DEPTH || Object.values(value).some((part) => isTooDeep(part, depth + 1));
}

/** A value as it arrives. Undefined if JSON cannot hold it at all. */
export function throughJson(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify(value)) as unknown;
  } catch {
    return undefined;
  }
}

/** Parses a text that may hold secrets. The parser's own error quotes the text, so it is dropped. */
export function parseDiscreetly(what: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new SyntaxError(`${what} is not valid JSON`);
  }
}

/** Whether JSON gives a value back as it is. A member that is `undefined` counts as absent. */
export function isJson(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value);
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean';
  if (value === null) return true;
  if (Array.isArray(value)) return Array.from(value).every(isJson);
  return isPlainObject(value) && Object.values(value).every((part) => part === undefined || isJson(part));
}

/** Whether a value is an object of no class. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  // Not compared with `Object.prototype`: test runners have one for each file.
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
