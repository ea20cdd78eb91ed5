/** Versions as databases return them. */
import { InvalidOptionError } from '@quorate/runtime';
import type { Version } from '../contract.js';

/** Reads the value of a version column: a number where that is exact, otherwise a bigint. */
export function versionOf(column: string, value: unknown): Version {
  const text = String(value);
  if (!/^-?\d+$/.test(text))
    throw new InvalidOptionError(`column ${column}`, value, 'an integer in every row');
  return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text);
}
