/** Concurrency and rate limits as users write them. */
import { hash } from 'node:crypto';
import {
  functionOption,
  identifierOption,
  integerOption,
  InvalidOptionError,
  optionNames,
} from '@quorate/runtime';
import type { Bucket } from './bucket.js';

/** The most calls that run at a time, in all processes together. */
export interface ConcurrencyLimit<Subject = unknown> {
  /** At least 1. */
  readonly limit: number;
  /**
   * Gives each result, such as a tenant, a limit of its own. It is called several times for the same work, and must return the
   * same each time.
   * @defaultValue one limit for all
   */
  readonly key?: ((subject: Subject) => string | number) | undefined;
  /**
   * Topics and saga steps that give the same name share the limit. Give them the same numbers.
   * @defaultValue not shared
   */
  readonly name?: string | undefined;
}

/** The most calls that begin in any period of `perMs`, in all processes together. */
export interface RateLimit<Subject = unknown> extends ConcurrencyLimit<Subject> {
  /** The length of the period, in milliseconds. */
  readonly perMs: number;
}

/** A limit that was checked. */
export interface Limit<Subject> {
  /** The option that it came from, for errors. */
  readonly option: string;
  readonly scope: readonly unknown[];
  readonly limit: number;
  /** 0 for a concurrency limit. */
  readonly perMs: number;
  readonly key: ((subject: Subject) => unknown) | undefined;
}

type OneOrMore<Item> = Item | readonly Item[] | undefined;

const YEAR_MS = 366 * 86_400_000;
const SHARED_OPTIONS = { limit: true, key: true, name: true } as const;

/** Checks an option of concurrency limits. Those without a name belong to `scope` alone. */
export function concurrencyOption<Subject>(
  option: string,
  given: OneOrMore<number | ConcurrencyLimit<Subject>>,
  scope: readonly string[],
): Limit<Subject>[] {
  return limitsOf(option, given, scope, (at, one) => {
    if (typeof one !== 'object') return { limit: integerOption(at, one, { min: 1 }), perMs: 0 };
    return { ...optionNames(at, one, SHARED_OPTIONS), perMs: 0 };
  });
}

/** Checks an option of rate limits. Those without a name belong to `scope` alone. */
export function rateLimitOption<Subject>(
  option: string,
  given: OneOrMore<RateLimit<Subject>>,
  scope: readonly string[],
): Limit<Subject>[] {
  return limitsOf(option, given, scope, (at, one) => {
    if (typeof one !== 'object')
      throw new InvalidOptionError(at, one, 'an object such as { limit: 10, perMs: 1000 }');
    optionNames(at, one, { ...SHARED_OPTIONS, perMs: true });
    integerOption(`${at}.perMs`, one.perMs, { min: 1, max: YEAR_MS });
    return one;
  });
}

function limitsOf<Subject, Given>(
  option: string,
  given: OneOrMore<Given>,
  scope: readonly string[],
  check: (at: string, one: Given) => RateLimit<Subject>,
): Limit<Subject>[] {
  const isList = Array.isArray(given);
  const limits: Limit<Subject>[] = [];
  for (const [index, one] of ((isList ? given : given === undefined ? [] : [given]) as Given[]).entries()) {
    const at = isList ? `${option}[${String(index)}]` : option;
    const { limit, perMs, key, name } = check(at, one);
    // Two keys, such as a tenant and a user, may return the same text.
    const place = key && limits.filter((other) => other.key !== undefined && other.perMs === perMs).length;
    limits.push({
      option: at,
      scope: name === undefined ? [...scope, place] : [identifierOption(`${at}.name`, name)],
      limit: integerOption(`${at}.limit`, limit, { min: 1 }),
      perMs,
      key: key === undefined ? key : functionOption(`${at}.key`, key),
    });
  }
  return limits;
}

/** The buckets of which some work needs a slot. Throws what a `key` throws, and `InvalidOptionError` if it returns no key. */
export function bucketsOf<Subject>(limits: readonly Limit<Subject>[], subject: Subject): Bucket[] {
  const buckets = new Map<string, Bucket>();
  for (const { option, scope, limit, perMs, key } of limits) {
    const value = key?.(subject);
    if (key !== undefined && typeof value !== 'string' && !Number.isFinite(value))
      throw new InvalidOptionError(`${option}.key()`, value, 'a string or a number');
    const name = JSON.stringify([FORMAT, scope, perMs, key && String(value)]);
    const id = hash('sha256', name).slice(0, 32);
    const least = Math.min(limit, buckets.get(id)?.limit ?? limit);
    buckets.set(id, { id, limit: least, perMs, isKeyed: key !== undefined });
  }
  return [...buckets.values()];
}

/** The version of the stored state. It is part of the id, so rows of different versions never meet. */
const FORMAT = 1;
