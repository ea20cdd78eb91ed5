/**
 * Finds values that are too large before `JSON.stringify` spends seconds and many times their memory on them. The same walk finds
 * the parts that JSON changes.
 */
import { ValueChanges } from './value-changes.js';

/** A deeper value may contain itself, which is for `JSON.stringify` to report. */
const MAX_DEPTH = 100;

/**
 * Whether the JSON of a value is certain to take more than `maxBytes`. It counts the least that each part takes, and stops at the
 * limit. It calls no `toJSON` or getter of the user's, so after `false` the caller still has to measure the text.
 * `changes` gets the parts that would come back as something else. Never throws.
 */
export function exceedsAsJson(value: unknown, maxBytes: number, changes?: ValueChanges): boolean {
  if (maxBytes === Infinity && changes === undefined) return false;
  const path: object[] = [];
  try {
    return roomAfter(value, maxBytes, path, changes) < 0 && new Set(path).size === path.length;
  } catch {
    return false;
  }
}

/** Warns the process of the parts of a value that JSON changes. See `ValueChanges` for the other parameters. */
export function warnOfJsonChanges(owner: string, what: string, value: unknown, warnsOfToJson = false): void {
  const changes = new ValueChanges(warnsOfToJson);
  exceedsAsJson(value, Infinity, changes);
  changes.warn(owner, what);
}

/** The bytes that are left. Once they are negative, `path` keeps the objects that lead to the place. */
function roomAfter(value: unknown, room: number, path: object[], changes: ValueChanges | undefined): number {
  if (typeof value === 'string') return room - value.length - 2;
  if (changes !== undefined && mayChange(value)) changes.noteAsJson(value);
  if (typeof value === 'number' || typeof value === 'boolean' || value === null) return room - 1;
  if (typeof value !== 'object') return room;
  if (ArrayBuffer.isView(value)) return room - leastBytesOf(value as Uint8Array);
  if (typeof (value as { readonly toJSON?: unknown }).toJSON === 'function') return room;
  if (!Array.isArray(value) && !isWrittenAsFields(value)) return room;
  if (path.push(value) > MAX_DEPTH) throw new RangeError('too deep');
  let left = room;
  if (Array.isArray(value)) {
    left -= value.length;
    for (let at = 0; at < value.length && left >= 0; at++)
      left = roomAfterMember(at, value[at], left, path, changes);
  } else
    for (const key of Object.keys(value)) {
      const after = roomAfterMember(
        key,
        Object.getOwnPropertyDescriptor(value, key)?.value,
        left,
        path,
        changes,
      );
      // A member that takes nothing may be left out with its name.
      if (after < left) left = after - key.length - 3;
      if (left < 0) break;
    }
  if (left >= 0) path.pop();
  return left;
}

function roomAfterMember(
  key: string | number,
  member: unknown,
  room: number,
  path: object[],
  changes: ValueChanges | undefined,
): number {
  if (changes === undefined || (typeof member !== 'object' && !mayChange(member)))
    return roomAfter(member, room, path, undefined);
  changes.path.push(key);
  const left = roomAfter(member, room, path, changes);
  changes.path.pop();
  return left;
}

/** Rules out the common values cheaply. */
function mayChange(value: unknown): value is number | object {
  if (typeof value === 'number') return !Number.isFinite(value);
  if (typeof value !== 'object' || value === null) return false;
  return (value.constructor !== Object && value.constructor !== Array) || 'toJSON' in value;
}

/** A boxed string and the result of `JSON.rawJSON` have fields too, but are written as one value. */
function isWrittenAsFields(value: object): boolean {
  if (Object.getPrototypeOf(value) === Object.prototype) return true;
  return Object.prototype.toString.call(value) === '[object Object]' && !('rawJSON' in value);
}

/** A Buffer is written as `[0,0]`, and another typed array as `{"0":0,"1":0}`. */
function leastBytesOf(view: Uint8Array): number {
  if (!('length' in (view as object)) || hasCustomJson(view)) return 0;
  return ('toJSON' in view ? 2 : 6) * view.length;
}

/** Whether a typed array has a `toJSON` other than that of Buffer, so that its length says nothing about its JSON. */
export function hasCustomJson(view: Uint8Array & { toJSON?: () => unknown }): boolean {
  if (view.toJSON === undefined) return false;
  const empty: typeof view = view.subarray(0, 0);
  return empty.toJSON !== view.toJSON || !Array.isArray((empty.toJSON() as { data?: unknown } | null)?.data);
}
