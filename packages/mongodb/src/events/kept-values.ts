/**
 * Dates and BSON values in payloads.
 *
 * A payload is stored as JSON text, as on every database. The values that JSON would change are stored beside it as BSON, each with
 * its path. The user's own driver writes and reads them, so they come back as instances of its classes.
 */
import { types } from 'node:util';
import type { Long } from 'mongodb';

/** A value, and the names that lead to it. */
export interface KeptValue {
  readonly path: readonly string[];
  readonly value: unknown;
  /** Set for such a `Long`, because the integers of BSON have a sign. */
  readonly unsigned?: true;
}

const KEPT_TYPES = new Set<unknown>(['ObjectId', 'Decimal128', 'Long', 'Binary']);

/** Reads a `Long` as one. All numbers of our own are doubles or small integers. */
export const AS_STORED = { promoteLongs: false } as const;

/** Finds the values to keep, wherever JSON would visit them. The payload must be one that JSON can write. */
export function keptValuesOf(payload: unknown): KeptValue[] | undefined {
  const kept: KeptValue[] = [];
  const path: string[] = [];
  const visit = (given: unknown, mayConvert: boolean): void => {
    if (typeof given !== 'object' || given === null) return;
    const { _bsontype, toJSON, unsigned } = given as Readonly<Record<string, unknown>>;
    if (types.isDate(given)) kept.push({ path: [...path], value: new Date(given) });
    // A plain object with such a member is the user's data.
    else if (KEPT_TYPES.has(_bsontype) && !Object.hasOwn(given, '_bsontype'))
      kept.push({ path: [...path], value: given, ...(unsigned === true && { unsigned }) });
    else if (mayConvert && typeof toJSON === 'function') visit(toJSON.call(given, path.at(-1) ?? ''), false);
    else
      for (const [name, member] of Object.entries(given)) {
        path.push(name);
        visit(member, true);
        path.pop();
      }
  };
  visit(payload, true);
  return kept.length === 0 ? undefined : kept;
}

/** Puts the values back into a payload that was just parsed, and returns it. */
export function withKeptValues(parsed: unknown, kept: readonly KeptValue[] = []): unknown {
  const root = { payload: parsed };
  for (const { path, value, unsigned } of kept) {
    let holder: unknown = root;
    let name = 'payload';
    for (const next of path) [holder, name] = [has(holder, name) ? holder[name] : undefined, next];
    if (has(holder, name)) holder[name] = unsigned ? (value as Long).toUnsigned() : value;
  }
  return root.payload;
}

function has(holder: unknown, name: string): holder is Record<string, unknown> {
  return typeof holder === 'object' && holder !== null && Object.hasOwn(holder, name);
}
