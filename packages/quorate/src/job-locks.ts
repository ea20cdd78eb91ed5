/**
 * Runs each job under the lock with its name.
 *
 * The job's row already gives a tick to one replica. The lock gives the job its lease and its fence, and keeps out other code that
 * takes the same lock, such as a replica that runs the job with `once`. A job that asks for its own lock gets it at once.
 */
import { type Lease, type Locks, LockUnsupportedError, readOwner } from '@quorate/distributed-lock';
import { RetryAfterError, type ScheduledJob, SkipTickError, type Tick } from '@quorate/outbox';
import {
  type ErrorReporter,
  linkSignals,
  onAbort,
  QuorateError,
  randomId,
  type Runtime,
} from '@quorate/runtime';
import { isOutage } from '@quorate/runtime/internal';
import { markIfDraining } from '@quorate/tcc-saga/internal';
import type { Job } from './jobs.js';

const CLIENT_PREFIX = 'quorate-';

/** The `client` of one replica's locks. It is unique, because elections tell leaders apart by it. */
export function lockClient(runtime: Runtime): string {
  return CLIENT_PREFIX + randomId(runtime).slice(0, 16);
}

/** The longest time after a tick for which its lock stays taken, so that a replica with `once` that is late finds it so. */
const MAX_LINGER_MS = 15_000;
const RETRY_MS = 1_000;
/** A shorter outage of the locks' server only delays a run, and is not reported. */
const REPORT_OUTAGE_AFTER_MS = 5_000;

/** The locks of running jobs. */
export class JobLocks {
  readonly #locks: Locks;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #lingering = new Map<string, Lease>();
  /** The jobs whose last attempt to take the lock has failed with an error. Times are monotonic. */
  readonly #failing = new Map<string, { readonly since: number; isReported: boolean }>();
  #running = 0;

  constructor(locks: Locks, runtime: Runtime, report: ErrorReporter) {
    this.#report = report;
    this.#locks = locks;
    this.#runtime = runtime;
  }

  /** Whether the code of a job runs. */
  get hasRuns(): boolean {
    return this.#running > 0;
  }

  /** The jobs as a scheduler takes them. An invalid job is passed on, for the scheduler to refuse. */
  around(jobs: Readonly<Record<string, Job>>): Record<string, ScheduledJob> {
    const locked = (job: Job): unknown =>
      typeof (job as Partial<Job> | null)?.run === 'function'
        ? { ...job, run: (signal: AbortSignal, tick: Tick) => this.#run(job, signal, tick) }
        : job;
    return Object.fromEntries(Object.entries(jobs).map(([name, job]) => [name, locked(job) as ScheduledJob]));
  }

  async #run(job: Job, signal: AbortSignal, tick: Tick): Promise<void> {
    const lease = await this.#take(job, tick);
    using stop = linkSignals(signal, lease.signal);
    // A job that ignores its signal may never end. The scheduler decides how long the next run waits for it.
    const ignore = onAbort(signal, () => void lease[Symbol.asyncDispose]());
    this.#running++;
    try {
      await this.#locks.lend(lease, async () => {
        try {
          stop.signal.throwIfAborted();
          await markIfDraining(() => job.run(stop.signal, lease, tick));
          lease.signal.throwIfAborted();
        } catch (cause) {
          if (!lease.signal.aborted || job.interrupted === 'fail') throw cause;
          // The scheduler repeats such a run without using an attempt.
          throw new QuorateError('JOB_INTERRUPTED', `${tick.id} has lost the lock of its job`, { cause });
        }
      });
    } finally {
      this.#running--;
      ignore();
      if (!signal.aborted) await this.#release(lease, job, tick);
    }
  }

  /** Takes the job's lock, or throws the error that postpones or skips the run. */
  async #take({ overlap }: Job, tick: Tick): Promise<Lease> {
    const key = overlap === 'allow' ? tick.id : tick.job;
    let cause: unknown = `the lock ${JSON.stringify(key)} is taken`;
    let runsElsewhere = false;
    try {
      await this.#lingering.get(key)?.[Symbol.asyncDispose]();
      const lease = await this.#locks.tryAcquire(key);
      runsElsewhere = !lease && tick.attempt === 1 && !tick.manual && (await this.#isHeldForTick(key));
      this.#failing.delete(tick.job);
      if (lease !== undefined) return lease;
    } catch (error) {
      cause = error;
      this.#reportIfLasting(tick.job, error);
    }
    if (!runsElsewhere) throw new RetryAfterError(RETRY_MS, { cause, usesAttempt: false });
    const skip = new SkipTickError('a replica that uses once() holds the lock of this job');
    this.#report(skip, `the tick ${JSON.stringify(tick.id)} is skipped here`);
    throw skip;
  }

  /** Reports a job once until its lock works again. The scheduler does not report a run that is postponed. */
  #reportIfLasting(job: string, error: unknown): void {
    const now = this.#runtime.monotonic();
    const failure = this.#failing.getOrInsert(job, { since: now, isReported: false });
    if (failure.isReported || (isOutage(error) && now - failure.since < REPORT_OUTAGE_AFTER_MS)) return;
    failure.isReported = true;
    this.#report(error, `the job ${JSON.stringify(job)} cannot take its lock, and waits`);
  }

  /**
   * Whether `once` holds the lock outside of any `quorate()`. False if the backend cannot tell: a tick that
   * runs twice is better than one that is lost.
   */
  async #isHeldForTick(key: string): Promise<boolean> {
    try {
      const { holders } = await this.#locks.inspect(key);
      return holders
        .map(({ owner }) => readOwner(owner))
        .some(({ client = '', hasAtLeastMs }) => hasAtLeastMs && !client.startsWith(CLIENT_PREFIX));
    } catch (error) {
      if (error instanceof LockUnsupportedError) return false;
      throw error;
    }
  }

  async #release(lease: Lease, { everyMs = 0 }: Job, tick: Tick): Promise<void> {
    const windowMs = tick.manual ? 0 : Math.min(everyMs / 2, MAX_LINGER_MS);
    const lingerMs = Math.min(windowMs, tick.at + windowMs - this.#runtime.now());
    if (lingerMs <= 0) return lease[Symbol.asyncDispose]();
    this.#lingering.set(lease.key, lease);
    this.#runtime.setTimer(lingerMs, () => {
      if (this.#lingering.get(lease.key) === lease) this.#lingering.delete(lease.key);
      void lease[Symbol.asyncDispose]();
    });
  }
}
