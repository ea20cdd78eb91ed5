/**
 * Warns of the parts of a value that `JSON.stringify` has changed. A caller that measures the value first passes a `ValueChanges` to
 * `exceedsAsJson` instead. That walk avoids getters, and is several times slower for it.
 */
import { type Owner, ValueChanges } from './value-changes.js';

/**
 * Call it once the value is written: it reads the same fields again, so the value must have no cycle. It calls no `toJSON`, and never
 * throws. See `ValueChanges` for the other parameters.
 */
export function warnOfJsonChanges(owner: Owner, what: string, value: unknown, warnsOfToJson = false): void {
  if (!mayChange(value)) return;
  const changes = new ValueChanges(warnsOfToJson);
  try {
    noteChanges(value, changes);
  } catch {
    // A getter has answered otherwise the second time. A warning is no reason to fail the call.
  }
  changes.warn(owner, what);
}

/** Rules out text, booleans, null and finite numbers. */
function mayChange(value: unknown): value is number | object {
  return typeof value === 'number' ? !Number.isFinite(value) : typeof value === 'object' && value !== null;
}

function noteChanges(value: number | object, changes: ValueChanges): void {
  const hasToJson = typeof (value as { readonly toJSON?: unknown }).toJSON === 'function';
  if (hasToJson || !isLiteral(value)) {
    changes.noteAsJson(value);
    if (hasToJson || ArrayBuffer.isView(value)) return;
  }
  if (Array.isArray(value)) for (let at = 0; at < value.length; at++) noteMember(at, value[at], changes);
  else
    for (const key in value as object)
      if (Object.prototype.hasOwnProperty.call(value, key))
        noteMember(key, (value as Record<string, unknown>)[key], changes);
}

function noteMember(key: string | number, member: unknown, changes: ValueChanges): void {
  if (!mayChange(member)) return;
  changes.path.push(key);
  noteChanges(member, changes);
  changes.path.pop();
}

/** A quick test for plain objects and arrays. Those of another realm fail it, and `ValueChanges` clears them. */
export function isLiteral(value: number | object): boolean {
  return value.constructor === Object || value.constructor === Array;
}
