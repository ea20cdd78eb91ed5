/** The checks of the options for retries. */
import {
  type BackoffOptions,
  integerOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
} from '@quorate/runtime';
import { backoffDelayMs, backoffOptions } from '@quorate/runtime/internal';

/** Checks a number of attempts, which may be infinite. */
export function maxAttemptsOption(option: string, attempts: number): number {
  return attempts === Infinity ? attempts : integerOption(option, attempts, { min: 1 });
}

/** Checks a backoff, and returns the function from the number of failures to the next delay. */
export function backoffOption(
  option: string,
  given: BackoffOptions | undefined,
  minMs: number,
  runtime: Runtime,
): (attempts: number) => number {
  if (given !== undefined && typeof given !== 'object')
    throw new InvalidOptionError(option, given, 'an object such as { minMs: 1000, maxMs: 60000 }');
  optionNames(option, given ?? {}, { minMs: true, maxMs: true, factor: true, jitter: true });
  const growth = backoffOptions(given, { minMs, maxMs: 300_000 });
  try {
    backoffDelayMs(runtime, 1, growth);
  } catch (error) {
    if (!(error instanceof InvalidOptionError)) throw error;
    throw new InvalidOptionError(`${option}.${error.option}`, error.value, error.expected);
  }
  return (attempts) => backoffDelayMs(runtime, attempts, growth);
}
