/**
 * Runs each job under the lock with its name.
 *
 * The job's row already gives a tick to one replica. The lock gives the job its lease and its fence, keeps out other code that
 * takes the same lock, and keeps out replicas of releases that know only the lock.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { type Lease, type Locks, LockUnsupportedError, type Work } from '@quorate/distributed-lock';
import { RetryAfterError, type ScheduledJob, SkipTickError, type Tick } from '@quorate/outbox-and-event-sync';
import { linkSignals, onAbort, QuorateError, randomId, type Runtime } from '@quorate/runtime';
import type { Job } from './jobs.js';

/** The beginning of the owners of our locks. Releases without rows for jobs have none. */
const OWNER_PREFIX = 'quorate-';

/** The `client` of one replica's locks. It is unique, because elections tell leaders apart by it. */
export function lockClient(runtime: Runtime): string {
  return OWNER_PREFIX + randomId(runtime).slice(0, 16);
}

/** The longest time after a tick for which its lock stays taken, so that an older replica that is late finds it so. */
const MAX_LINGER_MS = 15_000;
const RETRY_MS = 1_000;

/** The locks of running jobs. */
export class JobLocks {
  readonly #locks: Locks;
  readonly #runtime: Runtime;
  readonly #tryAcquire: Locks['tryAcquire'];
  /** The lease of the job that the calling code belongs to. */
  readonly #current = new AsyncLocalStorage<Lease>();
  readonly #running = new Set<Lease>();
  readonly #lingering = new Map<string, Lease>();

  /** Changes `locks`, so that a job that asks for its own lock gets it at once. */
  constructor(locks: Locks, runtime: Runtime) {
    this.#locks = locks;
    this.#runtime = runtime;
    const [acquire, using] = [locks.acquire.bind(locks), locks.using.bind(locks)];
    this.#tryAcquire = locks.tryAcquire.bind(locks);
    locks.acquire = (key, options) => this.#own(key) ?? acquire(key, options);
    locks.tryAcquire = (key, options) => this.#own(key) ?? this.#tryAcquire(key, options);
    locks.using = <T>(key: string, ...rest: unknown[]): Promise<T> =>
      this.#own(key)?.then((lease) => (rest.at(-1) as Work<Lease, T>)(lease.signal, lease)) ??
      using(key, ...(rest as [Work<Lease, T>]));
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
    // A job that ignores its signal must not keep the next tick out.
    const ignore = onAbort(signal, () => void lease[Symbol.asyncDispose]());
    this.#running.add(lease);
    try {
      stop.signal.throwIfAborted();
      await this.#current.run(lease, () => job.run(stop.signal, lease, tick));
      lease.signal.throwIfAborted();
    } catch (cause) {
      if (!lease.signal.aborted || job.interrupted === 'fail') throw cause;
      // The scheduler repeats such a run without using an attempt.
      throw new QuorateError('JOB_INTERRUPTED', `${tick.id} has lost the lock of its job`, { cause });
    } finally {
      ignore();
      this.#running.delete(lease);
      // While it is enabled, every promise of the process costs more.
      if (this.#running.size === 0) this.#current.disable();
      if (!signal.aborted) await this.#release(lease, job, tick);
    }
  }

  /** Takes the job's lock, or throws the error that postpones or skips the run. */
  async #take({ overlap }: Job, tick: Tick): Promise<Lease> {
    const key = overlap === 'allow' ? tick.id : tick.job;
    let cause: unknown = `the lock ${JSON.stringify(key)} is taken`;
    let isOlderRelease = false;
    try {
      await this.#lingering.get(key)?.[Symbol.asyncDispose]();
      const lease = await this.#tryAcquire(key);
      if (lease !== undefined) return lease;
      isOlderRelease = tick.attempt === 1 && !tick.manual && (await this.#isHeldByOlderRelease(key));
    } catch (error) {
      cause = error;
    }
    if (isOlderRelease) throw new SkipTickError('a replica of an earlier release holds the lock of this job');
    throw new RetryAfterError(RETRY_MS, { cause, usesAttempt: false });
  }

  /** True also if the backend cannot tell. */
  async #isHeldByOlderRelease(key: string): Promise<boolean> {
    try {
      const { holders } = await this.#locks.inspect(key);
      return holders.some(({ owner }) => !owner.startsWith(OWNER_PREFIX));
    } catch (error) {
      if (error instanceof LockUnsupportedError) return true;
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

  /** The lease of the calling job if it has this key, in a form that cannot release it. */
  #own(key: string): Promise<Lease> | undefined {
    const lease = this.#current.getStore();
    if (lease?.key !== key || !this.#running.has(lease) || !lease.held) return undefined;
    const overrides = {
      release: () => Promise.resolve(lease.held ? 'released' : 'lost'),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
    const get = (target: Lease, name: string | symbol): unknown => {
      const member: unknown = Reflect.get(Object.hasOwn(overrides, name) ? overrides : target, name);
      return typeof member === 'function' ? member.bind(target) : member;
    };
    return Promise.resolve(new Proxy(lease, { get }));
  }
}
