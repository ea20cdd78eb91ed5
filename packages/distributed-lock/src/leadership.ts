/** The loop of `Election.lead`: campaign, work, and campaign again. */
import { deferred, InvalidOptionError, linkSignals, onAbort, sleep } from '@quorate/runtime';
import { backoffDelayMs, describeValue, isError } from '@quorate/runtime/internal';
import { LockUnsupportedError } from './errors.js';
import type { Lease } from './lease.js';
import type { Settings } from './options.js';
import type { Work } from './using.js';

/** An election as the loop sees it. */
export interface Candidate {
  readonly key: string;
  readonly settings: Settings;
  /** Ends the loop. */
  readonly signal: AbortSignal;
  campaign(): Promise<Lease>;
  /** Makes `close` wait for `run` before it releases the lease. */
  readonly keepDuring: (lease: Lease, run: () => Promise<void>) => Promise<void>;
}

/** See `Election.lead`. */
export async function keepLeading(candidate: Candidate, work: Work<Lease, unknown>): Promise<void> {
  const { key, settings, signal } = candidate;
  const { runtime, backoff, report } = settings;
  const isOver = (): boolean => signal.aborted;
  let isInOutage = false;
  for (let failures = 0; !isOver();) {
    try {
      const lease = await candidate.campaign();
      isInOutage = false;
      const hasFailed = await runTerm(candidate, lease, work);
      failures = hasFailed ? failures + 1 : 1;
    } catch (error) {
      if (error instanceof InvalidOptionError || error instanceof LockUnsupportedError) throw error;
      if (!isInOutage && !isOver())
        report(error, `the campaign for ${describeValue(key)} failed, and is tried again`);
      isInOutage = true;
      failures++;
    }
    // The pause also lets another candidate win after work that failed. Its abort ends the loop.
    await sleep(runtime, backoffDelayMs(runtime, failures, backoff), { signal }).catch(() => undefined);
  }
}

/** Runs the work, waits for the end of the leadership, and releases the lease. Resolves with whether the work failed. */
async function runTerm(candidate: Candidate, won: Lease, work: Work<Lease, unknown>): Promise<boolean> {
  await using lease = won;
  using term = linkSignals(lease.signal, candidate.signal);
  const { signal } = term;
  // After a pause of the process, the lease may be over although its signal has not aborted yet.
  if (!lease.held || signal.aborted) return false;
  const over = deferred();
  onAbort(signal, () => over.resolve());
  try {
    await candidate.keepDuring(lease, async () => {
      await work(signal, lease);
    });
    await over.promise;
    return false;
  } catch (error) {
    const isAbort =
      signal.reason !== undefined &&
      (error === signal.reason || (isError(error) && error.cause === signal.reason));
    term.abort(error);
    if (!isAbort)
      candidate.settings.report(error, `the work of the leader of ${describeValue(candidate.key)} failed`);
    return !isAbort;
  }
}
