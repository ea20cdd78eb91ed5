import { platform } from '#platform';
import { detached } from '../context.js';
import { InvalidOptionError, QuorateError } from './errors.js';
import { functionOption } from '../values/options.js';
import { oneLine } from '../values/terminal-text.js';
import { isOutage } from './outage.js';
import { floodGate, withoutRepeats } from './repeats.js';
import type { Runtime } from '../runtime.js';
import { redacted } from '../telemetry/redaction.js';
import { describeError } from './thrown-values.js';

/** A logger such as `console`, or one of pino, winston, Fastify or NestJS: all of them take an error alone. */
export interface ErrorLogger {
  error(error: Error): void;
}

/** Options for failures that no caller sees, such as those of a loop in the background. */
export interface ErrorReportOptions {
  /**
   * Called with each such failure; the work goes on. Its `code` is `BACKGROUND_FAILURE`, its message tells what failed,
   * and its `cause` is the error itself, or a copy if there is a `redact` hook. While a server is down or full, the same message comes ten times and then once a second.
   * @defaultValue without `onError` and `logger`, failures go to `process.emitWarning`
   */
  readonly onError?: ((error: QuorateError) => void) | undefined;
  /** Logs such failures with `logger.error(error)`: the first at once, and its repeats as a count, once a minute. */
  readonly logger?: ErrorLogger | undefined;
}

/** Reports an error, and what failed with it, such as `renewing "report" failed`. Never throws. */
export type ErrorReporter = (cause: unknown, what: string) => void;

/**
 * Reports failures that no caller sees to `onError` and `logger`. Without either they become warnings of the process
 * (`process.emitWarning`, which Node prints). `onError` gets every failure but the repeats of an outage. The logger and the
 * warnings get each one once a minute, with a count of its repeats.
 */
export function errorReporter(
  runtime: Pick<Runtime, 'monotonic'>,
  { onError, logger }: ErrorReportOptions,
): ErrorReporter {
  if (onError !== undefined) functionOption('onError', onError);
  if (logger !== undefined && typeof (logger as Partial<ErrorLogger> | null)?.error !== 'function')
    throw new InvalidOptionError('logger', logger, 'a logger with a method error, such as console');

  const admits = floodGate(runtime);
  const warn = withoutRepeats(runtime, warnOnOneLine);
  const log = withoutRepeats(runtime, (error) => void call(() => logger?.error(error)));
  /** An async function catches what a handler throws and what its promise rejects with. */
  const call = async (handle: () => unknown): Promise<void> => {
    try {
      await detached(handle);
    } catch (error) {
      warn(failure(error, 'onError or logger failed itself'));
    }
  };
  return (cause, what) => {
    const error = failure(cause, what);
    if (onError === undefined && logger === undefined) warn(error);
    void call(() => (!isOutage(cause) || admits(error.message) ? onError?.(error) : undefined));
    if (logger !== undefined) log(error);
  };
}

/** Node prints the message as it is, and it may quote users' text. */
function warnOnOneLine(error: QuorateError): void {
  error.message = oneLine(error.message);
  platform.warn(error);
}

function failure(cause: unknown, what: string): QuorateError {
  const shown = redacted(cause);
  return new QuorateError('BACKGROUND_FAILURE', `${redacted(what)}: ${redacted(describeError(shown))}`, {
    cause: shown,
  });
}
