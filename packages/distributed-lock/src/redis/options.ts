import { InvalidOptionError } from '@quorate/runtime';
import { isIdentifier } from '@quorate/runtime/internal';

/** Checks the prefix of key names. A brace in it would make a cluster keep all locks in the same slot. */
export function prefixOption(value: unknown): string {
  if (value === undefined) return 'quorate:lock:';
  if (typeof value !== 'string' || /[{}]/.test(value) || (value !== '' && !isIdentifier(value)))
    throw new InvalidOptionError('prefix', value, 'a string without braces and control characters');
  return value;
}
