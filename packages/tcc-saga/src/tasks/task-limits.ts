/**
 * The `concurrency` and `rateLimit` of tasks, decided at the claim.
 *
 * A limit on the whole queue is asked first, and only as many tasks are claimed as it has granted. The others stay in the table, in
 * their order. The key of a limit comes from a task's input, so such a limit is asked after the claim. A task that it refuses goes
 * back for a while, and is out of the way of other keys.
 */
import { asError, type ErrorReporter, type Runtime } from '@quorate/runtime';
import {
  type Bucket,
  bucketsOf,
  type Limit,
  Limiter,
  type LimitStore,
  Permit,
  type Refusal,
} from '@quorate/sql/internal';
import type { HeldDefinitions } from '../coordinator/host/held-definitions.js';
import { RateLine } from '../coordinator/host/rate-line.js';
import { identityOf } from '../stores/identity.js';
import { joinPages } from '../stores/pages.js';
import type { ClaimedInstance } from '../stores/store.js';
import { inputOf } from '../values.js';
import { cancelPermits, type Clearance } from './clearance.js';
import { KeyLines } from './key-lines.js';
import { type LimitedTask, settingsOf } from './task-settings.js';
import { stepOf, type TaskRecord } from './task-state.js';

/** The parts and settings of {@link TaskLimits}. */
export interface TaskLimitOptions {
  readonly buckets: LimitStore | undefined;
  /** Whether the store limits the rates of steps. If not, it does not limit those that a task shares with them by name. */
  readonly limitsSteps: boolean;
  readonly runtime: Runtime;
  readonly leaseMs: number;
  readonly report: ErrorReporter;
  readonly definitions: HeldDefinitions;
  /** A task that was refused may start now. */
  readonly wake: () => void;
}

const AFTER_FAILURE_MS = 1_000;
/** A queue counts as limited for this long after its wait, in which the next refusal comes. */
const STILL_LIMITED_MS = 2_000;

/** See the top of this file. The newest version of a task sets the limits on its whole queue. */
export class TaskLimits {
  readonly keyLines: KeyLines;
  readonly #options: TaskLimitOptions;
  readonly #rateLine: RateLine;
  #limiter: Limiter | undefined;
  /** For each bucket of a whole queue that has refused, the monotonic time at which to ask again. */
  readonly #fullUntil = new Map<string, number>();
  /** For each request in flight, the buckets that were freed too late for it. */
  readonly #freedMeanwhile = new Set<string[]>();
  #isReturning = false;

  constructor(options: TaskLimitOptions) {
    this.#options = options;
    this.keyLines = new KeyLines(options.runtime);
    this.#rateLine = new RateLine(options.runtime);
  }

  /** Whether a task needs a permit before its claim. */
  limitsQueue(name: string): boolean {
    return this.#limitsOf(this.#options.definitions.newest(name), false).length > 0;
  }

  /** The time until it makes sense to ask for permits again; negative once that has passed. */
  waitMs(name: string): number {
    const times = this.#bucketsOfQueue(name).map(({ id }) => this.#fullUntil.get(id) ?? -Infinity);
    return Math.max(...times) - this.#options.runtime.monotonic();
  }

  /** Whether the due tasks of this queue wait for one of its limits. */
  isHoldingBack(name: string): boolean {
    return this.waitMs(name) > -STILL_LIMITED_MS;
  }

  /** Takes up to `count` permits of the limits on a whole queue. Never rejects. */
  async takeForQueue(name: string, count: number): Promise<Permit[]> {
    const buckets = this.#bucketsOfQueue(name);
    const length = Math.min(count, ...buckets.map(({ limit }) => limit + 1));
    const { answers, freed } = await this.#take(Array.from({ length }, () => buckets));
    const now = this.#options.runtime.monotonic();
    const last = answers.at(-1);
    if (last === undefined) for (const { id } of buckets) this.#fullUntil.set(id, now + AFTER_FAILURE_MS);
    else if (!(last instanceof Permit)) this.#fullUntil.set(last.bucket.id, now + last.waitMs);
    for (const id of freed) if (buckets.some((bucket) => bucket.id === id)) this.#freed(id);
    return answers.filter((answer) => answer instanceof Permit);
  }

  /**
   * Takes the permit of a queue whose function has just returned, if it may go to the next task. It sends no statement. Queues that
   * share a limit get none here, because the dispatcher decides whose turn it is.
   */
  passOn(name: string): Permit | undefined {
    const { definitions } = this.#options;
    const namesOfLimits = (queue: string): unknown[] =>
      this.#limitsOf(definitions.newest(queue), false).flatMap(({ scope }) =>
        scope.length > 1 ? [] : scope,
      );
    const own = namesOfLimits(name);
    const shares = (other: string): boolean =>
      other !== name && namesOfLimits(other).some((one) => own.includes(one));
    if (own.length > 0 && definitions.names().some(shares)) return undefined;
    return this.#limiter?.passOn(this.#bucketsOfQueue(name));
  }

  /** Gives back the permits for which a claim found no task. That wakes nobody, because the next claim would find none either. */
  returnUnused(permits: readonly Permit[]): void {
    this.#isReturning = true;
    cancelPermits({ permits });
    this.#isReturning = false;
  }

  /** Asks the keyed limits of claimed instances, and returns the clearance of each. `permits` are those of their queue. Never rejects. */
  async clear(claimed: readonly ClaimedInstance[], permits: readonly Permit[]): Promise<Clearance[]> {
    const clearances = claimed.map((_, at): Clearance => ({ permits: permits.slice(at, at + 1) }));
    const requests = claimed.flatMap((instance, at) => {
      try {
        const buckets = this.#bucketsOfKeys(instance);
        return buckets.length === 0 ? [] : [{ instance, at, buckets }];
      } catch (error) {
        clearances[at] = { permits: permits.slice(at, at + 1), error: asError(error) };
        return [];
      }
    });
    if (requests.length === 0) return clearances;
    const { answers, freed } = await this.#take(requests.map(({ buckets }) => buckets));
    this.#rateLine.prune();
    for (const [index, { instance, at }] of requests.entries()) {
      const [answer, own] = [answers[index], permits.slice(at, at + 1)];
      this.keyLines.leave(instance.id);
      if (answer instanceof Permit) clearances[at] = { permits: [...own, answer] };
      else {
        cancelPermits({ permits: own });
        clearances[at] = { permits: [], retryMs: this.#lineUp(instance, answer) };
      }
    }
    for (const id of freed) this.#freed(id);
    return clearances;
  }

  /** Tells the database of the last starts and ends. Never rejects: without that, their slots are free a lease later. */
  async flush(): Promise<void> {
    await this.#limiter?.flush().catch(this.#failed);
  }

  /** Like `flush`, and ends the background work. */
  async close(): Promise<void> {
    await this.#limiter?.close().catch(this.#failed);
  }

  #limitsOf(definition: object | undefined, isKeyed: boolean): Limit<LimitedTask>[] {
    const { buckets, limitsSteps } = this.#options;
    return ((buckets && settingsOf(definition)?.sharedLimits) ?? []).filter(
      ({ key, perMs, scope }) =>
        (key !== undefined) === isKeyed && (limitsSteps || perMs === 0 || scope.length > 1),
    );
  }

  #bucketsOfQueue(name: string): Bucket[] {
    return bucketsOf(this.#limitsOf(this.#options.definitions.newest(name), false), {
      id: '',
      gid: '',
      input: undefined,
    });
  }

  #bucketsOfKeys(instance: ClaimedInstance): Bucket[] {
    const { id, record } = instance;
    const limits = this.#limitsOf(this.#options.definitions.of(instance), true);
    if (limits.length === 0 || record.reason !== undefined) return [];
    return bucketsOf(limits, { id, gid: id, input: inputOf(instance) });
  }

  /** There are no answers if the database could not be asked. */
  async #take(
    requests: readonly (readonly Bucket[])[],
  ): Promise<{ answers: (Permit | Refusal)[]; freed: string[] }> {
    const { buckets: store, runtime, leaseMs, report } = this.#options;
    const onFree = ({ id }: Bucket): void => {
      for (const freed of this.#freedMeanwhile) freed.push(id);
      this.#freed(id);
    };
    this.#limiter ??= store && new Limiter({ store, runtime, leaseMs, report, onFree });
    const freed: string[] = [];
    this.#freedMeanwhile.add(freed);
    const answers = (await this.#limiter?.take(requests).catch(this.#failed)) ?? [];
    this.#freedMeanwhile.delete(freed);
    return { answers, freed };
  }

  #freed(bucket: string): void {
    const now = this.#options.runtime.monotonic();
    const wasFull = (this.#fullUntil.get(bucket) ?? now) > now;
    if (wasFull) this.#fullUntil.set(bucket, now);
    if ((wasFull && !this.#isReturning) || this.keyLines.freed(bucket)) this.#options.wake();
  }

  /** Returns the time for which a refused task stays away. */
  #lineUp({ id, record, createdMs = 0 }: ClaimedInstance, refusal: Refusal | undefined): number {
    if (refusal === undefined) return AFTER_FAILURE_MS;
    const { priority = 0 } = record;
    const { throttled = 0 } = stepOf(joinPages(record) as TaskRecord);
    // Permits that were granted just now count from their starts, which are rounded up. A task that is early loses its position.
    const marginMs = refusal.waitMs === refusal.bucket.perMs ? 20 + refusal.waitMs / 200 : 0;
    return refusal.bucket.perMs > 0
      ? this.#rateLine.join({ ...refusal, waitMs: refusal.waitMs + marginMs }, throttled, priority)
      : this.keyLines.join(
          refusal.bucket.id,
          { ...identityOf({ id, record }), priority, createdMs },
          throttled,
        );
  }

  readonly #failed = (error: unknown): undefined => {
    this.#options.report(error, 'asking for the limits of tasks failed, and will be repeated');
  };
}
