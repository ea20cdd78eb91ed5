import { type BackoffOptions, deferred, QuorateError, type Timer, withSpan } from '@quorate/runtime';
import { backoffDelayMs, type Debt, inRestoredContext, Lease } from '@quorate/runtime/internal';
import type { BarrierOp } from '../../core/barrier.js';
import { PUBLISH_PROGRESS } from '../../definition/progress.js';
import { LeaseLostError } from '../../errors.js';
import { type CoordinatorErrorEvent, type StepPoint, tccSagaEvents } from '../../events.js';
import { AttemptLimit, type AttemptTerms, lateAttempt } from './attempt-limit.js';
import { spanOf } from '../rows/headers.js';
import type { ClaimedInstance } from '../../stores/store.js';
import { FencedWriter } from './fenced-writer.js';
import { lostInPause } from '../host/pauses.js';
import type { OpenCall, RunSlot } from './run-slot.js';
import type { RunDriver, RunEnd, RunHost } from '../host/run-host.js';
import { StepProgress } from './step-progress.js';

/**
 * One instance in the hands of one coordinator, from claim to end, pause or loss of the lease. It holds the lease and makes the
 * attempts. Its `driver` decides what to do for a TCC or a saga, and its `writer` stores that.
 */
export class Run {
  readonly id: string;
  readonly fence: number;
  /** Resolves when this run does nothing more; never rejects. */
  readonly finished: Promise<RunEnd>;
  readonly driver: RunDriver;
  readonly writer: FencedWriter;
  readonly host: RunHost;
  readonly instance: ClaimedInstance;
  readonly slot: RunSlot;
  /** Aborts when this run may not go on. Node makes a signal only when it is read, which costs more than an empty step. */
  readonly #stopped = new AbortController();
  #hasStopped = false;
  /** The attempts in flight, each with the function that ends the wait for it. */
  readonly #attempts = new Map<AbortController, (reason: Error) => void>();
  /** The last error of the instance as a whole, such as that of its hook. */
  instanceError: string | undefined;
  /** Whether it has called the user's code. */
  hasInvoked = false;
  /** Whether it counts among the runs that a suspect of a crash waits for. */
  #isAmongOthers = true;
  readonly #claimedAt: number;
  /** Whether it invokes nothing more. It may still be handing the instance over. */
  #halted = false;
  #hasEnded = false;
  #lease: Lease;
  /** Set while the lease is out after a pause of the process, and a renewal may still win it back. */
  #doubt: Timer | undefined;
  #deadlineTimer: Timer | undefined;
  /** Open while no attempt is in flight. */
  #progress: Debt;
  /** Made when a step first publishes its progress. */
  #stepProgress: StepProgress | undefined;
  readonly #outcome = deferred<RunEnd>();

  /** `claimedAt` is the monotonic time before the claim was sent. */
  constructor(
    host: RunHost,
    instance: ClaimedInstance,
    claimedAt: number,
    slot: RunSlot,
    driverOf: (run: Run) => RunDriver,
  ) {
    this.host = host;
    this.instance = instance;
    this.slot = slot;
    this.id = instance.id;
    this.fence = instance.fence;
    this.#claimedAt = claimedAt;
    this.writer = new FencedWriter(this);
    this.#lease = this.#hold(claimedAt);
    this.#progress = host.failures.runs.owesProgress(instance.definition, instance.id);
    this.finished = this.#outcome.promise;
    host.quarantine.enter();
    host.changed(instance);
    this.driver = driverOf(this);
  }

  /** Whether a renewal makes sense: a write under way renews the lease itself. */
  get renewable(): boolean {
    return this.writer.state === 'idle' && !this.#halted;
  }

  /** Whether its lease depends on renewals at the moment. */
  get needsRenewal(): boolean {
    return this.writer.state !== 'writing' && !this.#halted;
  }

  /** The number of messages that this run knows. */
  get mailCount(): number {
    return this.driver.mailCount;
  }

  /** The lease was renewed by a request that was sent at `sentAt`. */
  renewed(sentAt: number): void {
    this.#lease.renewed(sentAt);
    // The fence held, so nobody has taken the instance while the lease was out.
    if (!this.#lease.isHeld() && !this.#halted) this.#lease = this.#hold(sentAt);
  }

  /** Stops at once, and gives the instance back with all that is known of it. Never rejects. */
  async handOver(reason: Error): Promise<void> {
    if (this.#hasStopped) return;
    this.#stop(reason);
    await this.writer.handOver();
  }

  /** Stops because somebody else holds the lease, or may. */
  lose(): void {
    if (this.#hasStopped) return;
    if (tccSagaEvents.leaseLost.active)
      tccSagaEvents.leaseLost.publish({ id: this.id, owner: this.host.owner });
    if (this.#doubt !== undefined && this.#attempts.size > 0)
      this.report('renew', lostInPause(this.instance.definition, this.host.leaseMs));
    this.#stop(new LeaseLostError(this.id));
  }

  /** Whether this run was stopped. A call, because that can change during every await. */
  isStopped(): boolean {
    return this.#halted;
  }

  /** Aborts when this run may not go on. */
  get stopSignal(): AbortSignal {
    return this.#stopped.signal;
  }

  /** The time in the database's clock. */
  nowMs(): number {
    return this.instance.nowMs + this.host.runtime.monotonic() - this.#claimedAt;
  }

  /** Milliseconds until the deadline; negative once it has passed. */
  untilDeadlineMs(): number {
    return this.instance.remainingMs - (this.host.runtime.monotonic() - this.#claimedAt);
  }

  onDeadline(run: () => void): void {
    this.#deadlineTimer = this.host.runtime.setTimer(this.untilDeadlineMs(), run);
  }

  end(end: RunEnd): void {
    this.#hasEnded = true;
    this.leaveOthers();
    this.#progress.settled();
    this.#stepProgress?.close();
    this.#lease.release();
    this.#doubt?.cancel();
    this.#deadlineTimer?.cancel();
    this.#outcome.resolve(end);
    this.driver.onEnd?.();
  }

  leaveOthers(): void {
    if (this.#isAmongOthers) this.host.quarantine.leave();
    this.#isAmongOthers = false;
  }

  endDeadline(): void {
    this.#deadlineTimer?.cancel();
  }

  /** `piece` names the success that ends this failure in the coordinator's health. */
  report(during: CoordinatorErrorEvent['during'], error: unknown, piece: string = during): void {
    this.host.failures.error(during, error, this.id);
    if (during !== 'signal' && during !== 'release')
      this.host.failures.runs.failed(this.instance.definition, piece, this.id, error);
  }

  retryMs(attempt: number, options: BackoffOptions): number {
    return backoffDelayMs(this.host.runtime, attempt, options);
  }

  /** Makes one attempt at an operation. It rejects, and its signal aborts, when its time is over or the run stops. */
  async attempt<T>(
    op: BarrierOp,
    branch: string,
    { timeoutMs, hasConnection = false }: AttemptTerms,
    call: (control: Pick<AbortController, 'signal'>, progress: () => void) => Promise<T>,
  ): Promise<T> {
    const open = { key: `${op} ${branch}` };
    if (!this.#halted && !this.slot.admits(open.key)) await this.#waitForSlot(open.key);
    // After a pause of the process, the lease may be over although its timer has not run yet.
    if (!this.#lease.isHeld()) this.lose();
    if (this.#hasStopped) throw this.#stopped.signal.reason;
    const controller = new AbortController();
    const answer = deferred<T>();
    const abandon = (reason: Error): void => {
      answer.reject(reason);
      controller.abort(reason);
      this.slot.abandon(open);
    };
    const timer = new AttemptLimit(hasConnection ? this.host.runtime : this.host.poolQueue, timeoutMs, () => {
      abandon(lateAttempt(this.id, op, branch, timeoutMs));
    });
    // An attempt that was asked to stop gets no more time.
    const progress = (): void => {
      if (!controller.signal.aborted) timer.progress();
    };
    progress[PUBLISH_PROGRESS] = (value: unknown): void => {
      if (this.#attempts.has(controller) && !this.#hasEnded)
        (this.#stepProgress ??= new StepProgress(this.host, this.instance)).set(branch, value);
    };
    this.#attempts.set(controller, abandon);
    this.#progress.settled();
    this.hasInvoked = true;
    this.point('invoking', branch, op);
    try {
      this.inContext(op, branch, () => call(controller, progress), open).then(answer.resolve, answer.reject);
      const result = await answer.promise;
      this.host.failures.runs.succeeded(this.instance.definition, open.key);
      return result;
    } finally {
      timer.cancel();
      this.#attempts.delete(controller);
      this.#stepProgress?.remove(branch);
      if (this.#attempts.size === 0 && !this.#hasEnded)
        this.#progress = this.host.failures.runs.owesProgress(this.instance.definition, this.id);
      this.point('returned', branch, op);
    }
  }

  /** Waits, outside of any time limit, until a step may be repeated beside an earlier call that has not returned. */
  async #waitForSlot(key: string): Promise<void> {
    const controller = new AbortController();
    this.#attempts.set(controller, (reason) => controller.abort(reason));
    try {
      do await this.slot.nextChange(controller.signal);
      while (!this.slot.admits(key));
    } finally {
      this.#attempts.delete(controller);
    }
  }

  /** Aborts the signals of the attempts in flight, but not the wait for them. */
  interrupt(why: string): void {
    const reason = new QuorateError('ATTEMPT_ABANDONED', `saga ${this.id} ${why}`);
    for (const controller of this.#attempts.keys()) controller.abort(reason);
  }

  /** Calls the user's code within a span, in the context that the instance's headers stand for, and in this run's slot. */
  inContext<T>(
    op: BarrierOp | 'end',
    branch: string | undefined,
    call: () => Promise<T>,
    open: OpenCall = { key: op },
  ): Promise<T> {
    const { instance, host } = this;
    return withSpan(
      () => spanOf(instance, op, branch),
      () =>
        this.slot.during(open, () =>
          inRestoredContext(host.restoreContext, instance.record.headers ?? {}, call),
        ),
    );
  }

  point(point: StepPoint, branch?: string, op?: BarrierOp): void {
    if (!tccSagaEvents.step.active) return;
    const event = { point, id: this.id, definition: this.instance.definition, owner: this.host.owner };
    tccSagaEvents.step.publish(branch === undefined || op === undefined ? event : { ...event, branch, op });
  }

  /** A write that was sent at `sentAt` is durable, and has renewed the lease. */
  written(sentAt: number): void {
    this.#progress.progressed();
    this.host.changed(this.instance);
    this.renewed(sentAt);
  }

  /** Aborts the operations in flight, and no longer waits for them. */
  halt(reason: Error): void {
    this.#halted = true;
    for (const abandon of this.#attempts.values()) abandon(reason);
  }

  #hold(sentAtMs: number): Lease {
    const { runtime, leaseMs } = this.host;
    this.#doubt?.cancel();
    this.#doubt = undefined;
    return new Lease({
      runtime,
      what: 'the lease of a saga',
      leaseMs,
      sentAtMs,
      onLost: this.#leaseLost.bind(this),
    });
  }

  #leaseLost(): void {
    const giveUp = (): void => {
      // Whether a write in flight still counts is decided by its fence.
      if (this.writer.state === 'idle') this.lose();
    };
    const askMs = this.host.pauses.askMs();
    if (askMs === 0) giveUp();
    else this.#doubt = this.host.runtime.setTimer(askMs, giveUp);
  }

  #stop(reason: Error): void {
    this.halt(reason);
    this.#hasStopped = true;
    this.#stopped.abort(reason);
    this.end({ how: 'stopped' });
  }
}
