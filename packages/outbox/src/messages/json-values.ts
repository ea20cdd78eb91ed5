/** The type of a payload after its trip as JSON, and the check for values that JSON would lose. */
import { types } from 'node:util';
import type { ValueChanges } from '@quorate/runtime/internal';

/**
 * The type of a value after it has travelled as JSON. A `Date` is text, and so is whatever else has such a `toJSON`. Methods are
 * gone. A `Set`, a `Map` or a `bigint` never arrives, because `publish` refuses it.
 */
export type AsJson<T> = unknown extends T
  ? T
  : T extends PlainJson | undefined
    ? T
    : T extends Kept<infer Value>
      ? Value
      : T extends { toJSON(): infer Written }
        ? AsJson<Written>
        : T extends bigint | symbol | Callable | ReadonlySet<unknown> | ReadonlyMap<unknown, unknown> | RegExp
          ? never
          : T extends readonly unknown[]
            ? ArrayAsJson<T>
            : {
                [
                  K in keyof T as K extends symbol ? never : [T[K]] extends [Callable] ? IfAny<T[K], K> : K
                ]: AsJson<T[K]>;
              };

declare const KEPT: unique symbol;

/** Stands for a value that a database gives back as it was given. Only a type. */
export interface Kept<Value> {
  readonly [KEPT]: Value;
}

/** Topics on MongoDB: {@link AsJson} leaves the dates, `ObjectId`, `Decimal128`, `Long`, `UUID` and `Binary` of their payloads alone. */
export type KeepingValues<T extends object> = { [K in keyof T]: Keeping<T[K]> };

type Keeping<T> = unknown extends T
  ? T
  : T extends PlainJson | undefined | Callable | ReadonlySet<unknown> | ReadonlyMap<unknown, unknown> | RegExp
    ? T
    : T extends Date | { readonly _bsontype: 'ObjectId' | 'Decimal128' | 'Long' | 'Binary' }
      ? Kept<T>
      : T extends { toJSON(): infer Written }
        ? Converted<Written>
        : { [K in keyof T]: Keeping<T[K]> };

interface Converted<Written> {
  toJSON(): Keeping<Written>;
}

/** JSON writes null for an undefined element. */
type ArrayAsJson<T extends readonly unknown[]> = number extends T['length']
  ? T extends unknown[]
    ? ElementAsJson<T[number]>[]
    : readonly ElementAsJson<T[number]>[]
  : { [K in keyof T]: ElementAsJson<T[K]> };

type ElementAsJson<T> = unknown extends T ? T : T extends undefined ? null : AsJson<T>;
type IfAny<T, Then> = 0 extends 1 & T ? Then : never;
type Callable = (...args: never[]) => unknown;
type PlainJson =
  string | number | boolean | null | readonly PlainJson[] | { readonly [name: string]: PlainJson };

/** A value that JSON would lose. */
export interface Loss {
  /** Such as `.lines[2].tags`. */
  readonly path: string;
  /** The rest of a sentence that begins with the path. */
  readonly problem: string;
}

/**
 * Finds the first value that JSON would write as an empty object or as null, and notes in `changes` the losses that only get a warning.
 * The payload must have no cycle.
 */
export function findLoss(given: unknown, changes?: ValueChanges): Loss | undefined {
  if (typeof given === 'number')
    return Number.isFinite(given) ? undefined : lost(String(given), 'null', 'null or text');
  if (typeof given !== 'object' || given === null) return undefined;
  const isArray = Array.isArray(given);
  const isInstance = !isArray && Object.getPrototypeOf(given) !== Object.prototype;
  if (isInstance && types.isDate(given) && Number.isNaN(given.getTime()))
    return lost('an invalid Date', 'null', 'null or a valid one');
  const { toJSON } = given as { readonly toJSON?: unknown };
  // Its author has chosen how it is written.
  if (typeof toJSON === 'function') return undefined;
  const loss = isInstance ? lossOfInstance(given) : undefined;
  if (loss !== undefined) return loss;
  changes?.note(given, 'fields');
  for (const name of isArray ? given.keys() : Object.keys(given)) {
    changes?.path.push(name);
    const below = findLoss((given as Readonly<Record<string | number, unknown>>)[name], changes);
    changes?.path.pop();
    if (below !== undefined)
      return { ...below, path: `${isArray ? `[${String(name)}]` : `.${String(name)}`}${below.path}` };
  }
  return undefined;
}

/** The path of the `bigint` at which `JSON.stringify` throws. It is empty if that throws for another reason, such as a cycle. */
export function pathOfBigint(payload: unknown): string {
  const paths = new Map<unknown, string>();
  let found = '';
  try {
    JSON.stringify(payload, function (this: unknown, name: string, value: unknown): unknown {
      const above = paths.get(this);
      const path = above === undefined ? '' : `${above}${Array.isArray(this) ? `[${name}]` : `.${name}`}`;
      if (typeof value === 'bigint') found = path;
      else paths.set(value, path);
      return value;
    });
  } catch {
    // The caller has this error already.
  }
  return found;
}

function lossOfInstance(value: object): Loss | undefined {
  if (types.isSet(value)) return lost('a Set', '{}', 'an array: [...set]');
  if (types.isMap(value)) return lost('a Map', '{}', 'Object.fromEntries(map)');
  if (types.isRegExp(value)) return lost('a RegExp', '{}', 'its source');
  if (types.isPromise(value)) return lost('a Promise', '{}', 'its result; is an await missing?');
  if (Error.isError(value)) return lost('an Error', 'an object without its message', 'its message');
  if (types.isAnyArrayBuffer(value) || types.isDataView(value))
    return lost('binary data', '{}', 'base64 text');
  const name = Object.prototype.toString.call(value).slice('[object '.length, -1);
  const hidesContent = Symbol.iterator in value || name === 'Blob' || name === 'File';
  return hidesContent && name !== 'Object' && !types.isTypedArray(value) && Object.keys(value).length === 0
    ? lost(`a ${name}`, '{}', 'its content as an array or as text')
    : undefined;
}

function lost(what: string, written: string, instead: string): Loss {
  return { path: '', problem: `is ${what}, which JSON would write as ${written}; publish ${instead}` };
}
