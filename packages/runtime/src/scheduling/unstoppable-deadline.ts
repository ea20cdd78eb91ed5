import { platform } from '#platform';
import { deadline, type LinkedSignal, onAbort } from './abort.js';
import type { Runtime } from '../runtime.js';
import { type CountsTimers, TIMERS_RUN } from './timers-run.js';

/** A clock stands still if it has not moved at this many checks in a row, which are `everyMs` of real time apart. */
interface Stillness {
  readonly checks: number;
  readonly everyMs: number;
}

/**
 * A deadline that also passes in a test whose fake timers or virtual clock stand still, by default after a second of real time.
 * While a virtual clock advances, that clock alone decides, so that simulations can be replayed.
 */
export function unstoppableDeadline(
  runtime: Runtime & CountsTimers,
  timeoutMs: number,
  signal: AbortSignal,
  { checks, everyMs }: Stillness = { checks: 1, everyMs: 1_000 },
): LinkedSignal {
  const limit = deadline(runtime, timeoutMs, { signal });
  // Neither a virtual timer nor `AbortSignal.timeout` keeps the process alive.
  const release = platform.keepAlive();
  onAbort(limit.signal, release);
  let stopChecking: () => void;
  const checkLater = (checksLeft: number): void => {
    const remainingMs = limit.remainingMs();
    const timersRun = runtime[TIMERS_RUN]?.();
    // eslint-disable-next-line no-restricted-properties -- this timer must run when those of the runtime do not
    stopChecking = onAbort(AbortSignal.timeout(everyMs), () => {
      const isStill = limit.remainingMs() === remainingMs && runtime[TIMERS_RUN]?.() === timersRun;
      const left = isStill ? checksLeft - 1 : checks;
      if (left === 0 || limit.remainingMs() === 0) limit.abort(undefined);
      else checkLater(left);
    });
  };
  checkLater(checks);
  return {
    ...limit,
    [Symbol.dispose]() {
      stopChecking();
      release();
      limit[Symbol.dispose]();
    },
  };
}
