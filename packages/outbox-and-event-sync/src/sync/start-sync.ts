/** A synchronisation in the background of a service. */
import {
  drainOption,
  errorReporter,
  type ErrorReportOptions,
  type HealthSource,
  numberOption,
  systemRuntime,
} from '@quorate/runtime';
import { startLoop, worstHealth } from '@quorate/runtime/internal';
import { Run, type SynchronizeOptions } from './synchronize.js';

/** Options of {@link startSync}. */
export interface StartSyncOptions<Row> extends Omit<SynchronizeOptions<Row>, 'signal'>, ErrorReportOptions {
  /**
   * The milliseconds after which a source that has no more is asked again, such as a table with a `watermark`.
   * @defaultValue 1_000
   */
  readonly pollMs?: number;
}

/** A synchronisation that runs until it is closed. */
export interface Sync extends HealthSource, AsyncDisposable {
  /** Gives the batch under way `drainMs` milliseconds (default 5_000), and then abandons it. Never rejects. Idempotent. */
  close(options?: { readonly drainMs?: number }): Promise<void>;
}

/** The source and the target have deadlines of their own, and a source may wait for ever. */
const NO_DEADLINE_MS = 2 ** 31 - 1;

/**
 * Runs `synchronize` again and again. Each failure goes to `onError` and shows in `health()`, and the next run goes on behind
 * the last batch that was stored. The counts of `onProgress` begin anew with each run.
 */
export function startSync<Row>(options: StartSyncOptions<Row>): Sync {
  const { pollMs = 1_000, onError, logger, ...steps } = options;
  const { name, onProgress, runtime = systemRuntime } = steps;
  numberOption('pollMs', pollMs, { min: 1 });
  // This checks the options.
  let run = new Run(steps);
  const loop = startLoop({
    runtime,
    what: `synchronizing ${name}`,
    report: errorReporter(runtime, { onError, logger }),
    turnTimeoutMs: NO_DEADLINE_MS,
    async turn({ signal, stopping, progress }) {
      const stored: typeof onProgress = (counts) => {
        progress();
        onProgress?.(counts);
      };
      run = new Run({ ...steps, signal: stopping, onProgress: stored }, signal);
      await run.run().finally(() => (run.connection = undefined));
      return pollMs;
    },
  });
  let closed: Promise<void> | undefined;
  const close: Sync['close'] = ({ drainMs } = {}) => (closed ??= loop.stop(drainOption(drainMs)));
  return {
    health: () => worstHealth(loop.health(), run.connection?.health()),
    close,
    [Symbol.asyncDispose]: () => close(),
  };
}
