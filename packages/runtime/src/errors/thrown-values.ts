import { platform } from '#platform';

const MAX_CHARACTERS = 1_000;
const MAX_CAUSES = 4;
const SHOWN_ERRORS = 3;
/** Ends the search in errors that suppress each other in a circle. */
const MAX_CLEAN_UPS = 10_000;

/**
 * Describes whatever was thrown, in one bounded text for messages, logs, tables and peers.
 *
 * An `Error` gives its message, preceded by its name unless that is just `Error` or the message begins with the code;
 * then its cause, unless the message has it already. A `SuppressedError` gives both of its errors, the earlier one first. Anything else is shown as Node inspects it. Never throws, whatever
 * the value: getters that throw, proxies, objects without a prototype, causes in a circle. The text has at least one
 * character and at most `maxCharacters` (default 1000), no NUL (PostgreSQL cannot store it) and no lone surrogate.
 */
export function describeError(thrown: unknown, maxCharacters: number = MAX_CHARACTERS): string {
  return describe(thrown, MAX_CAUSES).replaceAll('\0', '\uFFFD').slice(0, maxCharacters).toWellFormed();
}

/** Returns `thrown` if it is an `Error`, else an `Error` with its description and with `thrown` as cause. Never throws. */
export function asError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(describeError(thrown), { cause: thrown });
}

/**
 * The `code` of whatever was thrown, such as `LOCK_LOST`, `ECONNREFUSED` or an SQLSTATE; undefined where it has none that
 * is a string. A `SuppressedError` has the code of the error that it hides. Never throws.
 */
export function errorCode(thrown: unknown): string | undefined {
  return textOf(unsuppressed(thrown), 'code');
}

/**
 * Whether this is what `using` throws when its block and a clean-up both fail. It is known by its name, because compilers that lower
 * `using` may make a plain error. Never throws.
 */
export function isSuppressedError(thrown: unknown): thrown is SuppressedError {
  return textOf(thrown, 'name') === 'SuppressedError' && isError(thrown);
}

/** The error of the block itself, if failed clean-ups have hidden it; otherwise `thrown`. It decides what happens next. Never throws. */
export function unsuppressed(thrown: unknown): unknown {
  let error = thrown;
  for (let depth = 0; depth < MAX_CLEAN_UPS && isSuppressedError(error); depth++)
    error = read(error, 'suppressed');
  return error;
}

/** Whether this is an `Error`, also one of another realm. Never throws. */
export function isError(thrown: unknown): thrown is Error {
  try {
    return platform.isError(thrown);
  } catch {
    return false;
  }
}

function describe(thrown: unknown, causesLeft: number): string {
  if (isSuppressedError(thrown) && causesLeft > 0) {
    const first = describe(unsuppressed(thrown), causesLeft - 1);
    return `${first} (its clean-up failed too: ${describe(read(thrown, 'error'), causesLeft - 1)})`;
  }
  const own = describeAlone(thrown, causesLeft);
  const cause = read(thrown, 'cause');
  if (cause === undefined || causesLeft === 0) return own;
  const why = describe(cause, causesLeft - 1);
  return own.includes(why) ? own : `${own} (cause: ${why})`;
}

function describeAlone(thrown: unknown, causesLeft: number): string {
  if (typeof thrown === 'string' && thrown !== '') return thrown;
  const message = textOf(thrown, 'message') ?? '';
  const name = textOf(thrown, 'name') ?? '';
  const code = errorCode(thrown) ?? '';
  if (message !== '') {
    const named = name === '' || /^error$/i.test(name) || (code !== '' && message.startsWith(code));
    return named ? message : `${name}: ${message}`;
  }
  // Node gives an AggregateError without a message when it cannot connect to any address of a host.
  const errors = causesLeft === 0 ? undefined : read(thrown, 'errors');
  if (Array.isArray(errors) && errors.length > 0)
    return errors
      .slice(0, SHOWN_ERRORS)
      .map((error) => describe(error, causesLeft - 1))
      .join('; ');
  if (isError(thrown)) return code || name || 'Error';
  return shown(thrown);
}

function shown(value: unknown): string {
  try {
    return platform.inspect(value, MAX_CHARACTERS);
  } catch {
    return `a value of type ${typeof value} that cannot be shown`;
  }
}

function textOf(thrown: unknown, property: string): string | undefined {
  const value = read(thrown, property);
  return typeof value === 'string' ? value : undefined;
}

/** A property of anything, or undefined where reading it throws. */
function read(thrown: unknown, property: string): unknown {
  if ((typeof thrown !== 'object' && typeof thrown !== 'function') || thrown === null) return undefined;
  try {
    return (thrown as Record<string, unknown>)[property];
  } catch {
    return undefined;
  }
}
