/** The calls of `once` that run on a `Locks`. */
import { processWide } from '@quorate/runtime/internal';

interface Jobs {
  /** The ticks under way, with their names. */
  readonly running: Map<Promise<unknown>, string>;
  skipsTicks?: true;
  /** The result of `stopJobs`. */
  stopped?: Promise<void>;
}

const jobsByLocks = /* @__PURE__ */ processWide(
  'distributed-lock#jobsByLocks',
  () => new WeakMap<object, Jobs>(),
);

/** The state of the jobs on these locks, which all copies of this package share. */
export function jobsOf(locks: object): Jobs {
  return jobsByLocks.getOrInsertComputed(locks, () => ({ running: new Map() }));
}

/** Leaves further ticks to other replicas. Resolves when the running ones have ended. */
export function finishTicks(locks: object): Promise<unknown> {
  const jobs = jobsOf(locks);
  jobs.skipsTicks = true;
  return Promise.allSettled(jobs.running.keys());
}
