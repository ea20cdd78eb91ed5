import type { Lease } from '@quorate/distributed-lock';
import type { JobOptions, Tick } from '@quorate/outbox';
import { type ErrorReporter, QuorateError, type Runtime, type Timer } from '@quorate/runtime';

/** A job that runs on one replica at each tick of its `cron` or `everyMs`. */
export interface Job extends JobOptions {
  /**
   * Does the work of one tick, under the lock with the job's name. The job may take that lock again. The signal aborts at
   * the time limit, and when the run is interrupted.
   */
  readonly run: (signal: AbortSignal, lease: Lease, tick: Tick) => unknown;
}

const START_WITHIN_MS = 60_000;

/** Reports after a minute that the jobs `names` do not run, unless the timer is cancelled first. */
export function startReminder(
  names: readonly string[],
  runtime: Runtime,
  report: ErrorReporter,
): Timer | undefined {
  if (names.length === 0) return undefined;
  return runtime.setTimer(START_WITHIN_MS, () => {
    const advice = 'with start: false, call start(), or call drain() from the cron of your platform';
    report(new QuorateError('JOBS_NOT_STARTED', advice), `these jobs do not run: ${names.join(', ')}`);
  });
}
