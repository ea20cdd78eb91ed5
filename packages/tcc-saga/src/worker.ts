import {
  Alarm,
  backoff,
  deferred,
  linkSignals,
  Places,
  type Runtime,
  sleep,
  type Timer,
} from '@quorate/runtime';
import type { AnyDefinition, Outcome } from './definition.js';
import { CoordinatorClosedError } from './errors.js';
import type { Failures } from './failures.js';
import type { Run } from './run.js';
import { SagaRun } from './saga-run.js';
import type { ClaimedInstance, Store } from './store.js';
import { TccRun } from './tcc-run.js';

/** The parts and settings of a worker, all checked. */
export interface WorkerOptions {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly failures: Failures;
  readonly owner: string;
  readonly leaseMs: number;
  readonly pollMs: number;
  readonly concurrency: number;
  readonly stuckAfter: number;
  readonly definitionOf: (name: string, version: number) => AnyDefinition | undefined;
  readonly definitions: () => readonly AnyDefinition[];
  readonly onEnded: (outcome: Outcome) => void;
}

/** The first delay before the worker looks for the commit of an enlisted begin; it doubles up to the poll interval. */
const EXPECT_MS = 10;

/**
 * Claims instances that are due, holds their leases and runs them.
 *
 * One loop claims as many as there are places and looks again at once while claims find something. Then it sleeps until the
 * next poll, or until it is woken: an instance may be due.
 *
 * Participants that hang must not keep healthy instances waiting: see {@link Places}. While many are slow, only instances
 * that were never tried are claimed.
 */
export class Worker {
  readonly #options: WorkerOptions;
  readonly #runs = new Map<string, Run>();
  readonly #places: Places;
  /** Places kept for the claim under way, and for inserts under way that come with a lease. */
  #reserved = 0;
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new';
  readonly #alarm: Alarm;
  #loop: Promise<void> | undefined;
  /** Whether the loop stopped claiming for want of a place. */
  #full = false;
  #expectMs = Number.POSITIVE_INFINITY;
  #renewTimer: Timer | undefined;
  #renewing: Promise<void> | undefined;
  readonly #drained = deferred();

  constructor(options: WorkerOptions) {
    this.#options = options;
    this.#alarm = new Alarm(options.runtime);
    this.#places = new Places(options.runtime, { limit: options.concurrency }, () => {
      this.#roomMade();
    });
  }

  start(): void {
    if (this.#state !== 'new') return;
    this.#state = 'started';
    this.#scheduleRenewal();
    this.#loop = this.#run();
  }

  /** Whether this process works on the instance. */
  holds(id: string): boolean {
    return this.#runs.has(id);
  }

  /** A message was posted: a run of this process need not wait for its next renewal to learn of it. */
  async deliver(id: string): Promise<void> {
    if (this.#runs.get(id)?.renewable === true) await this.#renew([id]);
    else this.wake();
  }

  /** Keeps room for an instance that is being inserted with a lease; false when there is none. */
  reserve(): boolean {
    if (this.#state !== 'started' || this.#room() <= 0) return false;
    this.#reserved++;
    return true;
  }

  /** Gives reserved room back: to the instance itself, when it was inserted. `sentAt` is from before the insert. */
  async unreserve(instance: ClaimedInstance | undefined, sentAt: number): Promise<void> {
    if (instance !== undefined && this.#isStarted()) {
      this.#reserved--;
      this.#adopt(instance, sentAt);
      return;
    }
    // A worker that closes begins nothing new.
    if (instance !== undefined) await this.#giveBack([instance]);
    this.#reserved--;
    this.#roomMade();
  }

  /** An instance was inserted in a transaction that may commit at any time: look again soon, then less and less often. */
  expect(): void {
    this.#expectMs = EXPECT_MS;
    this.#alarm.ringWithin(EXPECT_MS);
  }

  /** Something may be due: looks now. */
  wake(): void {
    this.#alarm.ring();
  }

  async close(drainMs: number): Promise<void> {
    this.#state = 'closing';
    this.#alarm.ring();
    await this.#loop;
    if (this.#runs.size + this.#reserved > 0 && drainMs > 0) {
      const limit = linkSignals();
      const late = sleep(this.#options.runtime, drainMs, { signal: limit.signal }).catch(() => undefined);
      await Promise.race([this.#drained.promise, late]);
      limit.abort();
    }
    this.#state = 'closed';
    const left = [...this.#runs.values()];
    for (const run of left) run.stop(new CoordinatorClosedError(`saga ${run.id} was given back`));
    this.#renewTimer?.cancel();
    // A write that is under way would otherwise take back the lease that is given up here.
    await Promise.allSettled([this.#renewing, ...left.map((run) => run.quiet())]);
    await this.#giveBack(left);
  }

  /** Lets others take instances up at once. */
  async #giveBack(held: readonly { readonly id: string; readonly fence: number }[]): Promise<void> {
    if (held.length === 0) return;
    try {
      await this.#options.store.release(held);
    } catch (error) {
      // The leases run out by themselves.
      this.#options.failures.error('release', error);
    }
  }

  /** Whether this worker takes up instances. A call, because that can change during every await. */
  #isStarted(): boolean {
    return this.#state === 'started';
  }

  #room(): number {
    return this.#places.free - this.#reserved;
  }

  #roomMade(): void {
    if (this.#full && this.#room() > 0) {
      this.#full = false;
      this.#alarm.ring();
    }
    if (this.#state === 'closing' && this.#runs.size + this.#reserved === 0) this.#drained.resolve();
  }

  /** Keeps the process alive: a started worker is there to work until it is closed. */
  async #run(): Promise<void> {
    const { runtime, pollMs } = this.#options;
    const pauses = backoff(runtime, { minMs: Math.min(100, pollMs), maxMs: pollMs });
    while (this.#state === 'started') {
      let delayMs: number;
      try {
        delayMs = await this.#claimDue();
        pauses.reset();
      } catch (error) {
        this.#options.failures.error('claim', error);
        delayMs = pauses.nextMs();
      }
      await this.#alarm.wait(delayMs);
    }
  }

  /** Claims due instances as long as there are places. Returns when to look again. */
  async #claimDue(): Promise<number> {
    const { store, runtime, owner, definitions, leaseMs, pollMs } = this.#options;
    let backlog = false;
    while (this.#state === 'started') {
      const room = this.#room();
      this.#full = room <= 0;
      if (this.#full) break;
      const sentAt = runtime.monotonic();
      // Most claims find nothing, so they leave half of the room to instances that begin meanwhile.
      const limit: number = backlog ? room : Math.ceil(room / 2);
      let claimed: readonly ClaimedInstance[];
      this.#reserved += limit;
      try {
        claimed = await store.claim(owner, definitions(), limit, leaseMs, !this.#places.crowded);
      } finally {
        this.#reserved -= limit;
      }
      backlog = claimed.length === limit;
      if (!this.#isStarted()) {
        await this.#giveBack(claimed);
        break;
      }
      for (const instance of claimed) this.#adopt(instance, sentAt);
      if (claimed.length > 0) continue;
      const delayMs = Math.min(this.#expectMs, pollMs);
      this.#expectMs *= 2;
      return delayMs;
    }
    return pollMs;
  }

  #adopt(instance: ClaimedInstance, sentAt: number): void {
    const { definitionOf } = this.#options;
    const definition = definitionOf(instance.definition, instance.version);
    // Claims name the versions that are held, so there always is one.
    if (definition === undefined) return;
    // Only a lease that ran out can be claimed again; the run that held it just has not noticed yet.
    this.#runs.get(instance.id)?.lose();
    const run =
      'steps' in definition
        ? new SagaRun(this.#options, instance, definition, sentAt)
        : new TccRun(this.#options, instance, definition, sentAt);
    this.#runs.set(instance.id, run);
    const place = this.#places.take();
    void run.finished.then((end) => {
      if (this.#runs.get(run.id) === run) this.#runs.delete(run.id);
      if (end.how === 'ended') this.#options.onEnded(end.outcome);
      else if (end.how === 'paused') this.#alarm.ringWithin(end.delayMs);
      place.leave();
    });
    run.start();
  }

  #scheduleRenewal(): void {
    if (this.#state === 'closed') return;
    const { runtime, leaseMs } = this.#options;
    this.#renewTimer = runtime.setTimer(leaseMs / 3, () => {
      this.#renewing = this.#renew().finally(() => {
        this.#scheduleRenewal();
      });
    });
  }

  async #renew(ids: Iterable<string> = this.#runs.keys()): Promise<void> {
    const { runtime, store, leaseMs } = this.#options;
    const held = [...ids].flatMap((id) => this.#runs.get(id) ?? []).filter((run) => run.renewable);
    if (held.length === 0) return;
    const sentAt = runtime.monotonic();
    try {
      const runs = new Map(held.map((run) => [run.id, run]));
      for (const { id, renewed, lost, mail } of await store.renew(held, leaseMs)) {
        const run = runs.get(id);
        if (renewed) run?.renewed(sentAt);
        if (mail !== undefined && run?.renewable === true) run.receive(mail);
        // A run that ended meanwhile did not lose its lease.
        else if (lost && run?.renewable === true) run.lose();
      }
    } catch (error) {
      // Each run watches its own lease, and stops when it runs out.
      this.#options.failures.error('renew', error);
    }
  }
}
