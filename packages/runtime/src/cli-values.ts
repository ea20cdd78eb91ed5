/** Reads the values of flags and variables as people type them, so that a slip never widens what a command acts on. */
import { InvalidOptionError } from './errors/errors.js';

/** The rules for the value of one option. */
export interface ValueRules {
  /**
   * Without a kind, the value stays as it is, and the last one counts.
   *
   * - `filter`: chooses what the command acts on. It is refused if it is empty, or repeated with another value.
   * - `number`: a filter that is a number.
   * - `list`: a filter with items between commas. The command gets it without empty items, and without spaces around them.
   * - `address`: loses the spaces and quotes that files of variables leave around it. The last one counts.
   */
  readonly kind?: 'filter' | 'number' | 'list' | 'address';
  /** Allows an empty filter, where that chooses no more than it says. */
  readonly mayBeEmpty?: boolean;
}

/** The one value of an option that was given once or more often. Throws `InvalidOptionError`. */
export function optionValue(
  flag: string,
  given: readonly string[],
  { kind, mayBeEmpty = false }: ValueRules,
): string {
  const last = given.at(-1) ?? '';
  if (kind === undefined) return last;
  if (kind === 'address') return addressOf(last);
  // A script with the line ends of Windows leaves one on the last argument of each line.
  const values = given.map((text) => (kind === 'list' ? listOf(text) : text.replace(/\r$/, '')));
  const [value = ''] = values;
  if (values.some((other) => other !== value)) {
    // The values are not shown, because addresses may hold passwords.
    const cure = kind === 'number' ? '' : '; if it takes a list, separate the items with commas';
    throw new InvalidOptionError(flag, `${String(given.length)} values`, `given once${cure}`);
  }
  if (value.trim() === '' && !mayBeEmpty)
    throw new InvalidOptionError(
      flag,
      last,
      'a value that is not empty; check the variable that it comes from',
    );
  if (kind === 'number' && Number.isNaN(Number(value)))
    throw new InvalidOptionError(flag, value, 'a number without a unit or commas, such as 3600 or 0.5');
  return value;
}

/** An address without the spaces and quotes around it. */
export function addressOf(text: string): string {
  return text.trim().replace(/^(["'])([^"']*)\1$/, '$2');
}

/**
 * Refuses an address that a client would misread, and then print or send elsewhere with its password. Clients differ in what else
 * they take, so all else passes. Throws `InvalidOptionError`.
 */
export function checkAddress(flag: string, url: string): void {
  const [, scheme = '', slashes = '', rest = ''] = /^([^:]*:)(\/*)(.*)$/s.exec(url) ?? [];
  const refuse = (expected: string): never => {
    throw new InvalidOptionError(flag, `${scheme}…`, expected);
  };
  if (scheme.includes('=')) refuse('an address without the name of its variable');
  if (slashes !== '//' && /^[^/?]*:[^?]*@/.test(rest)) refuse('an address with two slashes after its scheme');
  const host = /^(?:[^/?#]*@)?([^/?#]*)/.exec(rest)?.[1] ?? '';
  if (!/^(?:\[.*\]|[^:]*)(?::\d*)?$/.test(host) && !URL.canParse(url))
    refuse('an address whose port is a number; in a password, write / as %2F, ? as %3F and # as %23');
}

/** Whether a time begins with a day of the calendar. `Date.parse` alone makes a date of "1", and of February 30. */
export function beginsWithDate(text: string): boolean {
  const day = new Date(text.slice(0, 10));
  return !Number.isNaN(day.getTime()) && text.startsWith(day.toISOString().slice(0, 10));
}

function listOf(text: string): string {
  return addressOf(text)
    .split(/[,\n]/)
    .flatMap((item) => item.trim() || [])
    .join(',');
}
