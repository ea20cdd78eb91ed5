/** The option `waitForDatabase`. */
import { booleanOption, errorCode, errorReporter, retry, systemRuntime } from '@quorate/runtime';
import { isOutage } from '@quorate/runtime/internal';
import type { QuorateOptions } from './contract.js';

/** Runs a part of the start. With `waitForDatabase`, it is repeated until the database is back or `signal` aborts. */
export function waitingForDatabase(
  options: Pick<QuorateOptions, 'waitForDatabase' | 'runtime' | 'onError' | 'logger'>,
  work: () => Promise<void>,
  signal?: AbortSignal,
): Promise<void> {
  const { runtime = systemRuntime, waitForDatabase = false } = options;
  if (!booleanOption('waitForDatabase', waitForDatabase)) return work();
  const report = errorReporter(runtime, options);
  return retry(runtime, work, {
    attempts: Infinity,
    maxMs: 5_000,
    ...(signal && { signal }),
    retryable: (error) => isOutage(error) || errorCode(error) === 'SERVER_READ_ONLY',
    onRetry: (error) => {
      report(error, 'the start waits for the database');
    },
  });
}
