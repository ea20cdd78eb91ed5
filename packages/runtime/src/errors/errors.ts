import { isDate } from '../values/built-ins.js';
import { maskClientError, SEARCHED_LENGTH, valueWithoutPassword } from './passwords.js';

/** Options of every error of the toolkit. */
export interface QuorateErrorOptions {
  /** The error that led to this one. */
  readonly cause?: unknown;
}

/**
 * The base of every error that the toolkit throws.
 *
 * `code` is stable across releases: branch on it, or on the class. The message begins with the code, says what
 * was given, and what to do. `instanceof` also holds between two copies of a package, because
 * classes are compared by their {@link QuorateError.brand} rather than by identity.
 */
export class QuorateError extends Error {
  /** The class's name across copies of a package. A subclass with a brand of its own is recognised likewise. */
  static readonly brand: string = '@quorate/runtime#QuorateError';

  /** Stable, machine-readable reason, such as `INVALID_OPTION`. */
  readonly code: string;

  constructor(code: string, message: string, options: QuorateErrorOptions = {}) {
    super(`${code}: ${message}`, 'cause' in options ? { cause: options.cause } : undefined);
    this.name = new.target.name;
    this.code = code;
    maskClientError(options.cause);
  }

  /** Compares brands, so that an instance of another copy of the class counts too. */
  static override [Symbol.hasInstance](this: unknown, value: unknown): boolean {
    const brand = ownBrand(this);
    // A subclass that declares no brand is an ordinary class: nothing but identity tells its instances apart.
    if (brand === undefined) return Function.prototype[Symbol.hasInstance].call(this, value);
    if (typeof value !== 'object' || value === null) return false;
    try {
      for (
        let prototype: unknown = Object.getPrototypeOf(value);
        prototype !== null;
        prototype = Object.getPrototypeOf(prototype)
      ) {
        if (ownBrand((prototype as { constructor?: unknown }).constructor) === brand) return true;
      }
    } catch {
      // A proxy or a getter may throw; such a value is not one of our errors.
    }
    return false;
  }
}

/** The message as the constructor got it, for another error that repeats it. */
export function messageWithoutCode({ code, message }: QuorateError): string {
  return message.replace(`${code}: `, '');
}

function ownBrand(constructor: unknown): string | undefined {
  return typeof constructor === 'function' && Object.hasOwn(constructor, 'brand')
    ? (constructor as unknown as { brand: string }).brand
    : undefined;
}

/** Begins the `expected` of an unknown option. Its name is at fault, so the message does not end with its value. */
export const NO_SUCH_OPTION = 'left out: there is no such option';

/** An option or argument that cannot be honoured. Nothing was done. Code `INVALID_OPTION`. */
export class InvalidOptionError extends QuorateError {
  static override readonly brand: string = '@quorate/runtime#InvalidOptionError';

  /** The option's name, such as `timeoutMs`. */
  readonly option: string;
  /** The value that was given. Logs leave out an object, an address with a password, a long text, and that of an unknown option. */
  readonly value: unknown;
  /** The values that are allowed, as in the message: `an integer from 1 to 10`. */
  readonly expected: string;

  constructor(option: string, value: unknown, expected: string) {
    const shown = typeof value === 'string' ? valueWithoutPassword(value) : value;
    const demand = `${option} must be ${expected}`;
    super(
      'INVALID_OPTION',
      demand.includes(NO_SUCH_OPTION) ? demand : `${demand}, got ${describeValue(shown)}`,
    );
    this.option = option;
    this.value = value;
    this.expected = expected;
    const isUnknownText =
      typeof value === 'string' && (value.length > SEARCHED_LENGTH || demand.includes(NO_SUCH_OPTION));
    const mayHoldPassword = isUnknownText || Object(value) === value || !Object.is(shown, value);
    if (mayHoldPassword) Object.defineProperty(this, 'value', { enumerable: false });
  }
}

/** A wait that was given up because its time was over. Code `DEADLINE_EXCEEDED`. */
export class DeadlineError extends QuorateError {
  static override readonly brand: string = '@quorate/runtime#DeadlineError';

  /** The time that was waited, in milliseconds. */
  readonly timeoutMs: number;

  /** `advice` says what to do about it, and ends the message. */
  constructor(timeoutMs: number, what = 'the operation', advice?: string) {
    const late = `${what} did not finish within ${String(Math.ceil(timeoutMs))} ms`;
    super('DEADLINE_EXCEEDED', advice === undefined ? late : `${late}; ${advice}`);
    this.timeoutMs = timeoutMs;
  }
}

const SHOWN_CHARACTERS = 80;

/** Describes a value for an error message: short, on one line, with its type where that matters. Never throws. */
export function describeValue(value: unknown): string {
  try {
    return describe(value);
  } catch {
    return 'an object that cannot be read';
  }
}

function describe(value: unknown): string {
  switch (typeof value) {
    case 'string': {
      const shown = value.length > SHOWN_CHARACTERS ? `${value.slice(0, SHOWN_CHARACTERS)}…` : value;
      return value.length > SHOWN_CHARACTERS
        ? `${JSON.stringify(shown)} (${String(value.length)} characters)`
        : JSON.stringify(shown);
    }
    case 'bigint':
      return `${String(value)}n`;
    case 'function':
      return `a function`;
    case 'object':
      if (value === null) return 'null';
      if (isDate(value))
        return Number.isNaN(value.getTime()) ? 'an invalid Date' : `the Date ${value.toISOString()}`;
      if (ArrayBuffer.isView(value)) return `${value.constructor.name} of ${String(value.byteLength)} bytes`;
      return Array.isArray(value) ? `an array of ${String(value.length)}` : `an object`;
    default:
      return String(value);
  }
}
