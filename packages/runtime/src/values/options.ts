import { platform } from '#platform';
import { describeValue, InvalidOptionError, NO_SUCH_OPTION } from '../errors/errors.js';
import { nearestName } from './nearest-name.js';

/** The inclusive bounds of a number. */
export interface NumberBounds {
  /** @defaultValue 0 */
  readonly min?: number;
  /** @defaultValue Infinity for numbers, 2^53 - 1 for integers */
  readonly max?: number;
}

/** Returns `value` if it is a finite number within the bounds, else throws {@link InvalidOptionError}. */
export function numberOption(option: string, value: unknown, bounds: NumberBounds = {}): number {
  const { min = 0, max = Number.POSITIVE_INFINITY } = bounds;
  if (typeof value !== 'number' || !Number.isFinite(value) || value < min || value > max) {
    throw new InvalidOptionError(option, value, `a finite number${within(min, max)}`);
  }
  return value;
}

/** Returns `value` if it is an integer within the bounds, else throws {@link InvalidOptionError}. */
export function integerOption(option: string, value: unknown, bounds: NumberBounds = {}): number {
  const { min = 0, max = Number.MAX_SAFE_INTEGER } = bounds;
  if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < min || value > max) {
    throw new InvalidOptionError(option, value, `an integer${within(min, max)}`);
  }
  return value;
}

/** Returns `value` if it is one of `allowed`, else throws {@link InvalidOptionError}. */
export function choiceOption<const T extends string>(
  option: string,
  value: unknown,
  allowed: readonly T[],
): T {
  if (!allowed.includes(value as T)) {
    throw new InvalidOptionError(
      option,
      value,
      `one of ${allowed.map((one) => JSON.stringify(one)).join(', ')}`,
    );
  }
  return value as T;
}

/** Returns `value` if it is a boolean, else throws {@link InvalidOptionError}. */
export function booleanOption(option: string, value: unknown): boolean {
  if (typeof value !== 'boolean') throw new InvalidOptionError(option, value, 'true or false');
  return value;
}

/** Returns `value` if it is a function, else throws {@link InvalidOptionError}. */
export function functionOption<T>(option: string, value: T): T {
  if (typeof value !== 'function') throw new InvalidOptionError(option, value, 'a function');
  return value;
}

/**
 * Checks that `options` is an object with no other names than those of `known`, so that a mistyped option is not ignored.
 * Throws {@link InvalidOptionError} with the known name that was likely meant, if any. A property that is `undefined` passes.
 * Where `signal` is an option, a lease, a deadline or the context of a task or step may stand for `{ signal }`.
 * `known` lists every option, which the compiler checks. `unused` are further names that pass, for a result that may stand for the options.
 */
export function optionNames<T extends object>(
  place: string,
  options: T,
  known: { readonly [Name in keyof Required<T>]: true },
  unused?: readonly string[],
): T {
  if (typeof options !== 'object' || (options as unknown) === null)
    throw new InvalidOptionError(place, options, 'an object of options');
  // Frequent calls come here too, so nothing is copied.
  for (const name in options) {
    if (Object.hasOwn(known, name) || !Object.hasOwn(options, name)) continue;
    // This comes before the value is read, because a context computes some of its members.
    if (unused?.includes(name) || (Object.hasOwn(known, 'signal') && isBesideSignal(options, name))) continue;
    const value: unknown = options[name];
    if (value === undefined) continue;
    const names = Object.keys(known);
    const meant = nearestName(name, names);
    // Only a number is quoted: any other value may be a secret.
    const got = typeof value === 'number' ? ` It got ${String(value)}.` : '';
    const hint = meant === undefined ? '.' : `; did you mean ${meant}?${got}`;
    const list = names.length === 0 ? '' : ` The options are ${names.join(', ')}.`;
    throw new InvalidOptionError(`${place}.${name}`, value, NO_SUCH_OPTION + hint + list);
  }
  return options;
}

/**
 * {@link optionNames}, and a copy of the options that can be spread. A spread of a lease or a `Request` would lose its signal, which is a
 * getter, and keep its other members.
 */
export function copyOptions<T extends object>(
  place: string,
  options: T,
  known: { readonly [Name in keyof Required<T>]: true },
  unused?: readonly string[],
): T {
  optionNames(place, options, known, unused);
  const copy: Partial<T> = {};
  for (const name in known) if (options[name] !== undefined) copy[name] = options[name];
  return copy as T;
}

/**
 * The member in which an object that Quorate makes around a signal lists its other names. A class has it on its prototype, beside the
 * getter of `signal`, so that a copy which has lost the signal is refused.
 */
export const BESIDE_SIGNAL: unique symbol = /* @__PURE__ */ Symbol.for('@quorate/runtime#besideSignal');

/** The names of a task's or step's context. It cannot list them itself: programs copy and proxy it in ways that a symbol would break. */
const CONTEXT_NAMES = [
  'gid',
  'branch',
  'op',
  'seq',
  'caller',
  'useInput',
  'undoesContract',
  'input',
  'outputs',
  'output',
  'attempt',
  'progress',
];
const TASK_NAMES = ['id', 'isLastAttempt', 'createdAt', 'setProgress'];

/** Whether Quorate has put `name` beside the signal of this object, or of the one that it is a copy of. */
export function isBesideSignal(given: object, name: string): boolean {
  if (BESIDE_SIGNAL in given) return (given[BESIDE_SIGNAL] as readonly string[]).includes(name);
  if (!('gid' in given && 'branch' in given && 'op' in given)) return false;
  return CONTEXT_NAMES.includes(name) || ('setProgress' in given && TASK_NAMES.includes(name));
}

/** The most bytes that an identifier may take on the wire. */
export const MAX_IDENTIFIER_BYTES = 255;

/**
 * Returns `value` if it can name something on the wire: a string of 1 to 255 bytes of UTF-8 without control
 * characters or lone surrogates (they would not survive encoding). Else throws {@link InvalidOptionError}.
 */
export function identifierOption(option: string, value: unknown): string {
  if (typeof value !== 'string' || value.length === 0 || !isIdentifier(value)) {
    throw new InvalidOptionError(
      option,
      value,
      `a string of 1 to ${String(MAX_IDENTIFIER_BYTES)} bytes of UTF-8 without control characters`,
    );
  }
  return value;
}

/** Whether a string can name something on the wire; see {@link identifierOption}. */
export function isIdentifier(value: string): boolean {
  return (
    value.length > 0 &&
    value.length <= MAX_IDENTIFIER_BYTES &&
    !CONTROL_OR_LONE_SURROGATE.test(value) &&
    platform.utf8Length(value) <= MAX_IDENTIFIER_BYTES
  );
}

const CONTROL_OR_LONE_SURROGATE = /[\p{Cc}\p{Cs}]/u;

function within(min: number, max: number): string {
  if (min === Number.NEGATIVE_INFINITY)
    return max === Number.POSITIVE_INFINITY ? '' : ` of at most ${String(max)}`;
  if (max === Number.POSITIVE_INFINITY || max === Number.MAX_SAFE_INTEGER)
    return ` of at least ${describeValue(min)}`;
  return ` from ${describeValue(min)} to ${describeValue(max)}`;
}

/**
 * Checks the `drainMs` of a `close`: how many milliseconds work in progress may take to finish. The default of 5,000 is
 * half of the time that `docker stop` leaves a process before it kills it.
 */
export function drainOption(drainMs: number | undefined): number {
  return numberOption('drainMs', drainMs ?? 5_000);
}
