import {
  type BackoffOptions,
  deferred,
  describeError,
  QuorateError,
  type RestoreContext,
  retry,
  type Runtime,
  sleep,
  type Timer,
  withSpan,
} from '@quorate/runtime';
import {
  backoffDelayMs,
  type Debt,
  detached,
  inRestoredContext,
  Lease,
  type Quarantine,
} from '@quorate/runtime/internal';
import type { BarrierOp } from '../core/barrier.js';
import type { AnyDefinition, Outcome } from '../definition/definition.js';
import { LeaseLostError } from '../errors.js';
import { type CoordinatorErrorEvent, type StepPoint, tccSagaEvents } from '../events.js';
import { AttemptLimit, type AttemptTerms, lateAttempt } from './attempt-limit.js';
import type { Failures } from './failures.js';
import { spanOf } from './headers.js';
import type { RateLimits } from './rate-limits.js';
import { History } from './history.js';
import type { PoolQueue } from './pool-queue.js';
import type { Survivors } from './survivors.js';
import {
  type BeginRow,
  type CheckedRow,
  type ClaimedInstance,
  type EndHook,
  NEW_MAIL,
  RolledBack,
  type RowWork,
  type StepWork,
  type Store,
  type Stored,
  type StoreRow,
} from '../stores/store.js';

/** The coordinator, as its runs see it. */
export interface RunHost {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly failures: Failures;
  readonly rateLimits: RateLimits;
  readonly poolQueue: PoolQueue;
  readonly quarantine: Quarantine;
  readonly survivors: Survivors;
  readonly owner: string;
  readonly leaseMs: number;
  readonly stuckAfter: number;
  readonly restoreContext?: RestoreContext | undefined;
  readonly definitionOf: (name: string, version: number) => AnyDefinition | undefined;
  readonly definitions: () => readonly AnyDefinition[];
  /** A run has begun another instance. */
  readonly begun: (row: BeginRow) => void;
  /** Another instance may be due. */
  readonly wake: () => void;
}

/** The way in which a run ended. */
export type RunEnd =
  | { readonly how: 'ended'; readonly outcome: () => Outcome }
  /** Given up until its next attempt. */
  | { readonly how: 'paused'; readonly delayMs: number }
  /** The lease is gone, or was given back on closing. */
  | { readonly how: 'stopped' };

/** The result of a write: its effect, or why it has none. After `stopped` the run does nothing more. */
export type Saved = Stored | 'stopped' | 'hook-failed';

/** The pauses before a write is repeated: after a failure, and while another transaction has locked the row. */
const AFTER_FAILURE = { minMs: 50, maxMs: 2_000 };
const WHILE_LOCKED = { minMs: 5, maxMs: 250 };

/**
 * One instance in the hands of one coordinator, from claim to end, pause or loss of the lease. This is what TCCs and sagas have in
 * common: the lease, and fenced writes.
 */
export abstract class Run {
  readonly id: string;
  readonly fence: number;
  /** Resolves when this run does nothing more; never rejects. */
  readonly finished: Promise<RunEnd>;

  protected readonly host: RunHost;
  protected readonly instance: ClaimedInstance;
  /** Aborts when this run may not go on. */
  readonly #stopped = new AbortController();
  /** The attempts in flight, each with the function that ends the wait for it. */
  readonly #attempts = new Map<AbortController, (reason: Error) => void>();
  /** The last error of the instance as a whole, such as that of its hook. */
  protected instanceError: string | undefined;
  /** The write that is under way, or was last. */
  protected writing: Promise<unknown> | undefined;
  /** Whether it has called the user's code. */
  protected hasInvoked = false;
  /** Whether it counts among the runs that a suspect of a crash waits for. */
  #isAmongOthers = true;
  readonly #claimedAt: number;
  readonly #history: History;
  #storing = false;
  /** Whether the write under way has a hook, and so waits for a connection like any other work. */
  #hooking = false;
  /** Whether it invokes nothing more. It may still be handing the instance over. */
  #halted = false;
  #hasEnded = false;
  #lease: Lease;
  #deadlineTimer: Timer | undefined;
  /** Open while no attempt is in flight. */
  #progress: Debt;
  readonly #outcome = deferred<RunEnd>();

  /** `claimedAt` is the monotonic time before the claim was sent. */
  constructor(host: RunHost, instance: ClaimedInstance, claimedAt: number) {
    this.host = host;
    this.instance = instance;
    this.id = instance.id;
    this.fence = instance.fence;
    this.#claimedAt = claimedAt;
    this.#history = new History(instance, host.owner);
    this.#lease = this.#hold(claimedAt);
    this.#progress = host.failures.runs.owesProgress(instance.definition, instance.id);
    this.finished = this.#outcome.promise;
    host.quarantine.enter();
  }

  abstract start(): void;

  /** Messages came in since the last claim or write. */
  abstract receive(mail: string): void;

  /** The write with which the next coordinator goes on at once; undefined if this run has learned nothing. */
  protected abstract handOverRow(): StoreRow | undefined;

  /** Whether a renewal makes sense: a write under way renews the lease itself. */
  get renewable(): boolean {
    return !this.#storing && !this.#halted;
  }

  /** Whether its lease depends on renewals at the moment. */
  get needsRenewal(): boolean {
    return this.renewable || (this.#hooking && !this.#halted);
  }

  /** The number of messages that this run knows. */
  get mailCount(): number {
    return this.instance.mailCount;
  }

  /** The lease was renewed by a request that was sent at `sentAt`. */
  renewed(sentAt: number): void {
    this.#lease.renewed(sentAt);
  }

  /** Stops at once, and gives the instance back with all that is known of it. Never rejects. */
  async handOver(reason: Error): Promise<void> {
    if (this.#stopped.signal.aborted) return;
    this.#stop(reason);
    // A write in flight would otherwise take back the lease that is given up here.
    await this.writing;
    const row = this.handOverRow();
    try {
      // A renewal may hold the row for a moment.
      for (let tries = 1; row !== undefined && tries <= 5; tries++) {
        if ((await this.host.store.store(this.#checked(row)))?.locked !== true) return;
        await sleep(this.host.runtime, 10 * tries);
      }
    } catch (error) {
      // The lease runs out by itself.
      this.report('release', error);
    }
  }

  /** Stops because somebody else holds the lease, or may. */
  lose(): void {
    if (this.#stopped.signal.aborted) return;
    if (tccSagaEvents.leaseLost.active)
      tccSagaEvents.leaseLost.publish({ id: this.id, owner: this.host.owner });
    this.#stop(new LeaseLostError(this.id));
  }

  /** Stops because the store has refused a write or a renewal. If the database has gone back, the instance resumes from it. */
  async refused(): Promise<void> {
    if (this.#stopped.signal.aborted) return;
    this.lose();
    const { store, leaseMs, runtime } = this.host;
    try {
      const loss = await this.#history.resume(store, leaseMs, runtime.now());
      if (loss === undefined) return;
      this.host.failures.historyLost(this.id, loss);
      this.host.wake();
    } catch (error) {
      // The lease runs out by itself.
      this.report('release', error);
    }
  }

  /** The next write takes effect only if this other instance has still ended. */
  protected dependOnEnd(id: string): void {
    this.#history.dependOnEnd(id);
  }

  /** Marks the last message that this run knows: see `markOfLast`. */
  protected lastMessage(): string {
    return '';
  }

  /** Whether this run was stopped. A call, because that can change during every await. */
  protected isStopped(): boolean {
    return this.#halted;
  }

  /** Aborts when this run may not go on. */
  protected get stopSignal(): AbortSignal {
    return this.#stopped.signal;
  }

  /** The time in the database's clock. */
  protected nowMs(): number {
    return this.instance.nowMs + this.host.runtime.monotonic() - this.#claimedAt;
  }

  /** Milliseconds until the deadline; negative once it has passed. */
  protected untilDeadlineMs(): number {
    return this.instance.remainingMs - (this.host.runtime.monotonic() - this.#claimedAt);
  }

  protected onDeadline(run: () => void): void {
    this.#deadlineTimer = this.host.runtime.setTimer(this.untilDeadlineMs(), run);
  }

  /** Writes the state, in one transaction with `hook` if there is one. A run whose fence has moved on is lost. */
  protected async save(row: StoreRow, hook: EndHook | undefined): Promise<Saved> {
    this.#storing = true;
    this.#hooking = hook !== undefined;
    const result =
      hook === undefined ? await this.#saveAlone(row) : await detached(() => this.#saveWith(row, hook));
    this.#storing = this.#hooking = false;
    // An end that a cancellation has overtaken is undone like one whose hook failed. The next claim follows the order.
    if (typeof result === 'object' && result.locked === true) return 'hook-failed';
    if (result !== undefined) return result;
    await this.refused();
    return 'stopped';
  }

  /**
   * Commits `work` with the row that it returns. Rejects if the transaction was rolled back. If the commit may have happened, the
   * run stops, and the next claim reads the answer.
   *
   * A transaction that cannot begin, as for want of a connection, is no failure of `work`: it is tried until it begins.
   */
  protected async saveAfter(work: StepWork, timeoutMs?: number): Promise<Stored | 'stopped'> {
    const { runtime, store } = this.host;
    const { signal } = this.#stopped;
    const progress: { hasBegun?: true; sent?: { readonly row: CheckedRow; readonly atMs: number } } = {};
    const rowOf: RowWork = async (tx) => {
      signal.throwIfAborted();
      progress.hasBegun = true;
      const row = this.#checked(await work(tx));
      this.#storing = true;
      progress.sent = { row, atMs: runtime.monotonic() };
      return row;
    };
    let stored: Stored | undefined;
    try {
      stored = await retry(runtime, () => store.storeAfter(this, rowOf, timeoutMs), {
        ...AFTER_FAILURE,
        attempts: Infinity,
        signal,
        retryable: () => progress.hasBegun !== true && !signal.aborted,
        onRetry: (error) => {
          this.report('store', error);
        },
      });
    } catch (error) {
      this.#storing = false;
      if (error instanceof RolledBack) throw error.cause;
      if (progress.sent === undefined) throw error;
      this.report('store', error);
      this.lose();
    }
    this.#storing = false;
    if (stored === undefined) await this.refused();
    else if (progress.sent !== undefined) this.#confirmed(progress.sent.row, progress.sent.atMs);
    return stored ?? 'stopped';
  }

  protected end(end: RunEnd): void {
    this.#hasEnded = true;
    this.leaveOthers();
    this.#progress.settled();
    this.#lease.release();
    this.#deadlineTimer?.cancel();
    this.#outcome.resolve(end);
  }

  protected leaveOthers(): void {
    if (this.#isAmongOthers) this.host.quarantine.leave();
    this.#isAmongOthers = false;
  }

  protected endDeadline(): void {
    this.#deadlineTimer?.cancel();
  }

  /** `piece` names the success that ends this failure in the coordinator's health. */
  protected report(during: CoordinatorErrorEvent['during'], error: unknown, piece: string = during): void {
    this.host.failures.error(during, error, this.id);
    if (during !== 'signal' && during !== 'release')
      this.host.failures.runs.failed(this.instance.definition, piece, error);
  }

  protected retryMs(attempt: number, options: BackoffOptions): number {
    return backoffDelayMs(this.host.runtime, attempt, options);
  }

  /** Makes one attempt at an operation. It rejects, and its signal aborts, when its time is over or the run stops. */
  protected async attempt<T>(
    op: BarrierOp,
    branch: string,
    { timeoutMs, hasConnection = false }: AttemptTerms,
    call: (signal: AbortSignal, progress: () => void) => Promise<T>,
  ): Promise<T> {
    // After a pause of the process, the lease may be over although its timer has not run yet.
    if (!this.#lease.isHeld()) this.lose();
    this.#stopped.signal.throwIfAborted();
    const controller = new AbortController();
    const answer = deferred<T>();
    const abandon = (reason: Error): void => {
      answer.reject(reason);
      controller.abort(reason);
    };
    const timer = new AttemptLimit(hasConnection ? this.host.runtime : this.host.poolQueue, timeoutMs, () => {
      abandon(lateAttempt(this.id, op, branch, timeoutMs));
    });
    // An attempt that was asked to stop gets no more time.
    const progress = (): void => {
      if (!controller.signal.aborted) timer.progress();
    };
    this.#attempts.set(controller, abandon);
    this.#progress.settled();
    this.hasInvoked = true;
    this.point('invoking', branch, op);
    try {
      this.#inContext(op, branch, () => call(controller.signal, progress)).then(
        answer.resolve,
        answer.reject,
      );
      const result = await answer.promise;
      this.host.failures.runs.succeeded(this.instance.definition, `${op} ${branch}`);
      return result;
    } finally {
      timer.cancel();
      this.#attempts.delete(controller);
      if (this.#attempts.size === 0 && !this.#hasEnded)
        this.#progress = this.host.failures.runs.owesProgress(this.instance.definition, this.id);
      this.point('returned', branch, op);
    }
  }

  /** Aborts the signals of the attempts in flight, but not the wait for them. */
  protected interrupt(why: string): void {
    const reason = new QuorateError('ATTEMPT_ABANDONED', `saga ${this.id} ${why}`);
    for (const controller of this.#attempts.keys()) controller.abort(reason);
  }

  /** Calls the user's code within a span, and in the context that the instance's headers stand for. */
  #inContext<T>(op: BarrierOp | 'end', branch: string | undefined, call: () => Promise<T>): Promise<T> {
    const { instance, host } = this;
    return withSpan(
      () => spanOf(instance, op, branch),
      () => inRestoredContext(host.restoreContext, instance.record.headers ?? {}, call),
    );
  }

  protected point(point: StepPoint, branch?: string, op?: BarrierOp): void {
    if (!tccSagaEvents.step.active) return;
    const event = { point, id: this.id, definition: this.instance.definition, owner: this.host.owner };
    tccSagaEvents.step.publish(branch === undefined || op === undefined ? event : { ...event, branch, op });
  }

  #hold(sentAtMs: number): Lease {
    const { runtime, leaseMs } = this.host;
    const lease = new Lease({ runtime, what: 'the lease of a saga', leaseMs, sentAtMs });
    lease.signal.addEventListener('abort', () => {
      // Whether a write in flight still counts is decided by its fence.
      if (!this.#storing) this.lose();
    });
    return lease;
  }

  #checked(row: StoreRow): CheckedRow {
    return this.#history.check(row, this.lastMessage());
  }

  /** A write that was sent at `sentAt` is durable, and has renewed the lease. */
  #confirmed(row: CheckedRow, sentAt: number): void {
    this.#history.confirmed(row);
    this.#progress.progressed();
    this.host.failures.runs.stored(this.instance.definition, row.why);
    if (this.#lease.isHeld()) this.#lease.renewed(sentAt);
    // The fence held, so nobody has taken the instance while the lease was out.
    else if (!this.#halted) this.#lease = this.#hold(sentAt);
  }

  /** Aborts the operations in flight, and no longer waits for them. */
  #halt(reason: Error): void {
    this.#halted = true;
    for (const abandon of this.#attempts.values()) abandon(reason);
  }

  #stop(reason: Error): void {
    this.#halt(reason);
    this.#stopped.abort(reason);
    this.end({ how: 'stopped' });
  }

  /**
   * Writes until it is known whether the fence held; undefined if it did not.
   *
   * A write that got no answer may still arrive, at any time, and would undo later writes with the same fence. So it is
   * this run's last: a decision becomes a hand-over, and the next claim goes on with a new fence.
   */
  async #saveAlone(row: StoreRow): Promise<Saved | undefined> {
    const { runtime, store } = this.host;
    const write = (one: StoreRow) => this.#whenUnlocked(one, store.store);
    try {
      return await write(row);
    } catch (error) {
      if (this.#stopped.signal.aborted) return 'stopped';
      this.report('store', error);
    }
    const isDecision = row.why === 'decision';
    if (isDecision) this.#halt(new QuorateError('ATTEMPT_ABANDONED', `saga ${this.id} is handed over`));
    const last = (isDecision ? this.handOverRow() : undefined) ?? row;
    try {
      const stored = await retry(runtime, () => write(last), {
        ...AFTER_FAILURE,
        attempts: Infinity,
        signal: this.#stopped.signal,
        onRetry: (error) => {
          this.report('store', error, `store ${last.why}`);
        },
      });
      if (stored === undefined || !isDecision) return stored;
      this.end({ how: 'paused', delayMs: 0 });
    } catch {
      // The run was stopped meanwhile, and others decide what is stored.
    }
    return 'stopped';
  }

  /**
   * The last write and the hook, in one transaction. The write comes first: its row lock keeps everybody else away
   * for as long as the hook takes, and a lease that is gone is noticed before the hook runs.
   */
  async #saveWith(row: StoreRow, hook: EndHook): Promise<Saved | undefined> {
    try {
      return await this.#whenUnlocked(row, (checked) =>
        this.host.store.storeWith(checked, async (tx) => {
          await this.#inContext('end', undefined, async () => await hook(tx));
          this.host.failures.runs.succeeded(this.instance.definition, 'hook');
          this.point('hooked');
        }),
      );
    } catch (error) {
      if (this.#stopped.signal.aborted) return 'stopped';
      if (error === NEW_MAIL) return 'hook-failed';
      this.report('hook', error);
      this.instanceError = describeError(error);
      return 'hook-failed';
    }
  }

  /** Repeats a write while another transaction has locked the row. It holds no connection meanwhile. */
  async #whenUnlocked(row: StoreRow, write: Store['store']): Promise<Stored | undefined> {
    const { runtime } = this.host;
    const checked = this.#checked(row);
    for (let tries = 1; ; tries++) {
      const sentAt = runtime.monotonic();
      const stored = await write(checked).catch((error: unknown) => {
        this.#history.unanswered(checked);
        throw error;
      });
      if (stored?.locked === true && stored.mail !== undefined) return stored;
      if (stored?.locked !== true) {
        if (stored !== undefined) this.#confirmed(checked, sentAt);
        return stored;
      }
      await sleep(runtime, this.retryMs(tries, WHILE_LOCKED), { signal: this.#stopped.signal });
    }
  }
}
