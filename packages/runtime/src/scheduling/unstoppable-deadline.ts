import { platform } from '#platform';
import { deadline, type LinkedSignal, onAbort } from './abort.js';
import type { Runtime } from '../runtime.js';

/** A clock that has not moved for this long in real time stands still. */
const STILL_MS = 1_000;

/**
 * A deadline that also passes in a test whose fake timers or virtual clock stand still, after a second of real time. While a
 * virtual clock advances, that clock alone decides, so that simulations can be replayed.
 */
export function unstoppableDeadline(runtime: Runtime, timeoutMs: number, signal: AbortSignal): LinkedSignal {
  const limit = deadline(runtime, timeoutMs, { signal });
  // Neither a virtual timer nor `AbortSignal.timeout` keeps the process alive.
  const release = platform.keepAlive();
  onAbort(limit.signal, release);
  let stopChecking: () => void;
  const checkLater = (): void => {
    const remainingMs = limit.remainingMs();
    // eslint-disable-next-line no-restricted-properties -- this timer must run when those of the runtime do not
    stopChecking = onAbort(AbortSignal.timeout(STILL_MS), () => {
      if ([0, remainingMs].includes(limit.remainingMs())) limit.abort(undefined);
      else checkLater();
    });
  };
  checkLater();
  return {
    ...limit,
    [Symbol.dispose]() {
      stopChecking();
      release();
      limit[Symbol.dispose]();
    },
  };
}
