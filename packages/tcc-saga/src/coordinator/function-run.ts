import { asError, type Deferred, deferred, describeError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { SqlTransaction } from '@quorate/sql';
import {
  NEVER_MS,
  type SagaClaim,
  type SagaOrder,
  type SagaRecord,
  type SagaStatus,
  type StepRecord,
  type StepResult,
  without,
} from '../core/saga.js';
import { isWait, StepTable } from '../core/step-table.js';
import { BranchRefused, TccSagaError } from '../errors.js';
import type { FunctionSaga } from '../function/contract.js';
import { callbacksDone, Replay } from '../function/replay.js';
import type { Request } from '../function/requests.js';
import { stepContext } from '../function/step-context.js';
import type { BeginRow, EndHook, StoreRow } from '../stores/store.js';
import { inputOf, storedOutput } from '../values.js';
import { beginNextRun, cancelChild, latestRuns, resultOfChild } from './children.js';
import { derivedId, firstRow } from './first-row.js';
import type { RunEnd } from './run.js';
import { type StepAttempt, StepRun } from './step-run.js';
import { Waits } from './waits.js';

/** How often a saga that is in memory anyway looks at its children. One that is paused is woken by their ends. */
const CHILDREN_MS = 1_000;
/** A queued saga looks this often whether its definition still has a limit. */
const QUEUED_MS = 3_600_000;

/** A function saga in the hands of one coordinator. It replays the function, and then runs the steps that it asks for. */
export class FunctionRun extends StepRun<FunctionSaga> {
  #record: SagaRecord = { status: 'running', steps: {} };
  #table = new StepTable(this.#record, 0);
  /** Whether `#table` holds all that is durable, so that it may be written. */
  #isKnown = false;
  #replay = new Replay({ id: '', input: undefined, seed: '', startedMs: 0 });
  readonly #inFlight = new Map<string, StepAttempt>();
  /** A mistake that keeps the saga from going forward, besides those that the replay finds. */
  #problem: Error | undefined;
  /** Whether the saga has begun to go back since the last write. */
  #hasTurned = false;
  #childrenDueMs = 0;
  /** Set if the last look at the children has to be repeated. */
  #childrenRetryMs = Infinity;
  /** Resolves at the next event; undefined if one has come since the loop last looked. */
  #quiet: Deferred<void> | undefined;

  protected override resume(record: SagaRecord, claim: SagaClaim): void {
    this.#record = { startedMs: claim.nowMs, ...without(record, 'reason'), steps: {} };
    this.#table = new StepTable(record, claim.deaths);
    this.#isKnown = true;
    const { seed = '', startedMs = 0 } = this.#record;
    this.#replay = new Replay({ id: this.id, input: inputOf(this.instance), seed, startedMs }, (error) => {
      this.#record = { ...this.#record, halted: describeError(error) };
      this.#wake();
    });
    if (claim.late) this.#table.wantTurn('deadline');
    this.onMail(claim.orders);
    this.#work().catch((error: unknown) => {
      this.report('load', error);
      this.lose();
    });
  }

  protected override onMail(orders: readonly SagaOrder[]): void {
    for (const order of orders) {
      if (order.type === 'retry') this.#record = without(this.#record, 'halted');
      // The answer of a step that was skipped no longer counts.
      this.#table.follow(order, order.type === 'skip' && this.#inFlight.delete(order.step));
    }
    this.#wake();
  }

  protected override onLate(): void {
    this.#table.wantTurn('deadline');
    this.#wake();
  }

  protected override end(end: RunEnd): void {
    super.end(end);
    this.#wake();
  }

  protected override handOverRow(): StoreRow | undefined {
    if (!this.#isKnown) return undefined;
    this.#table.handOver(this.#inFlight.keys());
    return this.row('retry', this.#changes(), 0);
  }

  /** The life of this run. */
  async #work(): Promise<void> {
    const [table, replay] = [this.#table, this.#replay];
    if (this.#needsAdmission()) {
      const record = without(this.#changes(), 'startedMs');
      const row = this.row('retry', record, this.nowMs() + QUEUED_MS);
      await (this.writing = this.write({ ...row, queueKey: record.key ?? 'all' }, record));
      return;
    }
    const difference = await replay.catchUp(this.definition, new Map(table.steps));
    if (difference !== undefined) {
      const message = `saga ${describeValue(this.id)} goes another way than before: ${difference}; restore the code and give the change a new version, or take time and random values from s`;
      return this.#stick(describeError(new TccSagaError('NOT_DETERMINISTIC', message)), this.retryAtMs());
    }
    for (const [name] of table.openSteps())
      table.giveUpIfExhausted(name, this.#requestOf(name), this.nowMs());
    const waits = new Waits(table, replay.asked, this.mail, (...signal) => this.payloadOf(...signal));

    while (!this.isStopped()) {
      const quiet = (this.#quiet = deferred());
      await this.#tellFunction(waits);
      if (this.isStopped() || this.#quiet !== quiet) continue;
      if (this.#children().length > 0 && this.#childrenDueMs <= this.nowMs()) {
        await this.#tendChildren();
        continue;
      }
      this.#turnIfAsked();
      const steps = this.#stepsToInvoke();
      const nowMs = this.nowMs();
      const due = steps.filter(([, step]) => (step.dueMs ?? 0) <= nowMs).map(([name]) => name);
      const laterMs = Math.min(
        this.#isGoing() && replay.end === undefined ? waits.dueMs() : Infinity,
        ...steps.map(([, { dueMs = 0 }]) => (dueMs > nowMs ? dueMs : Infinity)),
      );
      if (due.length + this.#inFlight.size === 0) return this.#rest(laterMs, waits);
      // No step is invoked before its intent is durable, and none is compensated before the turn is.
      if (table.changed.size > 0 || this.#hasTurned) await this.#write('decision', this.#changes());
      if (await this.#invokeAll(due)) continue;
      const wakeMs = Math.min(laterMs, this.#children().length > 0 ? this.#childrenDueMs : Infinity);
      const timer =
        wakeMs < NEVER_MS ? this.host.runtime.setTimer(wakeMs - this.nowMs(), quiet.resolve) : undefined;
      await quiet.promise;
      timer?.cancel();
    }
  }

  /** Hands the function all outcomes that there are, and notes the steps that it asks for. */
  async #tellFunction(waits: Waits): Promise<void> {
    const [table, replay] = [this.#table, this.#replay];
    while (!this.isStopped()) {
      const [next] = table.entries(table.settled.slice(replay.delivered, replay.delivered + 1));
      if (next !== undefined) {
        // Callbacks of steps in flight must not be taken for the function's.
        if (this.#inFlight.size > 0) await callbacksDone();
        await replay.deliver(...next);
        continue;
      }
      this.#noteError();
      if (!this.#isGoing()) return;
      for (const asked of replay.news.splice(0)) {
        const { traits } = asked.request;
        if (traits.via === 'child') this.#childrenDueMs = 0;
        if (isWait(traits)) waits.update(asked, this.nowMs());
        else if (!table.steps.has(asked.name))
          table.set(asked.name, { state: 'running', begunMs: this.nowMs(), ...traits });
      }
      if (replay.end !== undefined || !waits.endOne(this.nowMs())) return;
    }
  }

  /** An error that leaves the function turns the saga back. */
  #noteError(): void {
    const { end } = this.#replay;
    if (end === undefined || !('error' in end) || !this.#isGoing()) return;
    const thrown = describeError(end.error);
    if (this.#table.isPastPivot) {
      const message = `the function threw after its pivot, where the saga cannot turn back; deploy code that goes on. The error: ${thrown}`;
      this.#problem = new TccSagaError('FAILED_AFTER_PIVOT', message, { cause: end.error });
      return;
    }
    this.#table.wantTurn(end.error instanceof BranchRefused ? 'refused' : 'failed');
    this.#record = { ...this.#record, thrown };
    this.host.failures.thrown(this.definition.name, end.error);
    this.#childrenDueMs = 0;
    this.#wake();
  }

  /** Begins to go back once nothing is in flight, no child runs, and no pivot is in doubt. */
  #turnIfAsked(): void {
    const table = this.#table;
    if (table.reason === undefined || table.turned || this.#inDoubt().length > 0) return;
    if (this.#inFlight.size > 0) this.interrupt('turns back whatever this step does');
    if (this.#inFlight.size + this.#children().length > 0) return;
    table.turn();
    this.#hasTurned = true;
  }

  /** The steps to invoke, now or after their pause. */
  #stepsToInvoke(): [string, StepRecord][] {
    const table = this.#table;
    if (table.turned) {
      const name = this.#inFlight.size > 0 ? undefined : table.nextToUndo();
      return table.entries(name === undefined ? [] : [name]);
    }
    const open = this.#isGoing() ? table.openSteps() : this.#mistake() === undefined ? this.#inDoubt() : [];
    return open.filter(([name, step]) => !this.#inFlight.has(name) && !isWait(step) && step.via !== 'child');
  }

  /** Invokes the steps that are still due, and durable as they stand. Returns whether a transaction ran, which nothing may overlap. */
  async #invokeAll(due: readonly string[]): Promise<boolean> {
    const steps = new Map(this.isStopped() ? [] : this.#stepsToInvoke());
    const ready = due.filter((name) => steps.has(name) && !this.#table.changed.has(name));
    const local = ready.find((name) => steps.get(name)?.via === 'transaction');
    for (const name of ready) if (steps.get(name)?.via !== 'transaction') void this.#invoke(name);
    if (local !== undefined) await (this.writing = this.#transact(local));
    return local !== undefined;
  }

  async #invoke(name: string): Promise<void> {
    const call = this.#attemptAt(name);
    this.#inFlight.set(name, call);
    const result = await this.#call(call, undefined).catch((error: unknown) => this.#failed(call, error));
    if (this.isStopped() || this.#inFlight.get(name) !== call) return;
    this.#inFlight.delete(name);
    this.#table.returned(name, call.op, result, call.limits, this.nowMs());
    this.#wake();
  }

  /** Runs a step in one transaction with its record. */
  async #transact(name: string): Promise<void> {
    const call = this.#attemptAt(name);
    const before = this.#table.steps.get(name);
    const apply = (result: StepResult): void => {
      this.#table.returned(name, call.op, result, call.limits, this.nowMs());
    };
    try {
      await this.#commitWith(async (tx) => {
        const result = await this.#call(call, tx);
        if (this.#table.steps.get(name)?.state !== before?.state)
          throw new Error('the step was skipped meanwhile');
        return () => {
          apply(result);
        };
      });
    } catch (error) {
      if (!this.isStopped() && this.#table.steps.get(name)?.state === before?.state)
        apply(this.#failed(call, error));
    }
  }

  /** Commits `work` together with the change that it returns. Rejects if the work does, and then nothing has changed. */
  async #commitWith(work: (tx: SqlTransaction) => Promise<() => void>): Promise<void> {
    let row: StoreRow | undefined;
    const result = await this.saveAfter(async (tx) => {
      (await work(tx))();
      // Until the commit is confirmed, only the database knows whether the step happened. A hand-over must not guess.
      this.#isKnown = false;
      this.point('deciding');
      return (row = this.row('decision', this.#changes(), 0));
    });
    if (row === undefined || result === 'stopped') return;
    this.#isKnown = true;
    this.decided(row, result.mail);
  }

  #attemptAt(name: string): StepAttempt {
    const { state, attempts = 0, handOvers = 0 } = this.#table.steps.get(name) ?? {};
    const op = state === 'running' ? 'run' : 'compensate';
    return {
      op,
      name,
      attempt: attempts + (op === 'run' ? handOvers : 0) + 1,
      limits: this.#requestOf(name),
    };
  }

  #call(call: StepAttempt, tx: SqlTransaction | undefined): Promise<StepResult> {
    const { op, name, limits } = call;
    return this.attempt(op, name, limits.timeoutMs, async (signal) => {
      const context = stepContext(this.instance, call, this.#table.steps.get(name), signal);
      const answer = await this.#requestOf(name)[op]?.(context, tx);
      return {
        outcome: 'succeeded',
        ...(op === 'run' && storedOutput(`the result of step ${name}`, answer)),
      };
    });
  }

  #failed(call: StepAttempt, error: unknown): StepResult {
    const step = this.#table.steps.get(call.name);
    return this.failed(call, error, step !== undefined && this.#table.isRepeated(step, call.op, call.limits));
  }

  /** Begins the children that were asked for, takes the results of those that ended, and cancels those that nobody wants. */
  async #tendChildren(): Promise<void> {
    const { store, runtime } = this.host;
    const table = this.#table;
    this.#childrenDueMs = this.nowMs() + CHILDREN_MS;
    this.#childrenRetryMs = Infinity;
    const begun = this.#children().filter(([, { child }]) => child !== undefined);
    try {
      const latest = await latestRuns(
        store,
        begun.map(([, { child = '' }]) => child),
      );
      for (const [name, { child = '' }] of begun) {
        const found = latest.get(child);
        if (this.isStopped() || !table.open.has(name)) continue;
        if (found === undefined) {
          const message = `the child saga ${describeValue(child)} was pruned before its parent saw its end; skip the step ${describeValue(name)}`;
          this.#problem = new TccSagaError('CHILD_MISSING', message);
        } else if (found.endedMs !== undefined) {
          this.dependOnEnd(found.id);
          table.returned(name, 'run', resultOfChild(found), this.#requestOf(name), this.nowMs());
        } else if (table.reason !== undefined || this.#replay.asked.get(name)?.isAbandoned === true) {
          if (!(await cancelChild(store, found, this.id, runtime.now())))
            this.#childrenRetryMs = this.#childrenDueMs;
          this.host.wake();
        }
      }
      if (this.#isGoing() && !this.isStopped()) await this.#beginChildren();
    } catch (error) {
      this.report('load', error);
      this.#childrenRetryMs = this.#childrenDueMs;
    }
  }

  /** Children begin in the fenced write that records them, so a coordinator that was replaced begins none. */
  async #beginChildren(): Promise<void> {
    const rows = new Map<string, BeginRow>();
    for (const [name, step] of this.#children()) {
      const { child } = this.#requestOf(name);
      if (step.child !== undefined || child === undefined) continue;
      const row = await this.#rowOf(child.definition, child.input, `child ${name}`, this.id);
      if (row === undefined) return;
      rows.set(name, row);
    }
    if (rows.size === 0 || this.isStopped()) return;
    const committed = this.#commitWith(async (tx) => {
      for (const row of rows.values()) await this.host.store.beginIn(tx, row);
      return () => {
        for (const [name, step] of this.#table.entries(rows.keys()))
          this.#table.set(name, { ...step, child: rows.get(name)?.id ?? '' });
      };
    });
    this.writing = committed.catch(() => undefined);
    await committed;
    for (const row of rows.values()) this.#begun(row);
    // One that has lost its race already is cancelled now.
    if ([...rows.keys()].some((name) => this.#replay.asked.get(name)?.isAbandoned)) this.#childrenDueMs = 0;
  }

  /** The row of a child or of the next run; undefined if there is a problem with it. */
  async #rowOf(
    definition: FunctionSaga,
    input: unknown,
    what: string,
    parent: string | undefined,
  ): Promise<BeginRow | undefined> {
    const { name, version } = definition;
    try {
      if (this.host.definitionOf(name, version) === undefined)
        throw new TccSagaError(
          'CHILD_NOT_REGISTERED',
          `version ${String(version)} of ${describeValue(name)} is begun as a child; list it among the coordinator's definitions`,
        );
      const id = derivedId(`${what} of ${this.id} ${String(this.#record.seed)}`);
      return await firstRow(this.host.runtime, definition, { id, input, parent });
    } catch (error) {
      this.#problem = asError(error);
      return undefined;
    }
  }

  #begun(row: BeginRow): void {
    if (!this.isStopped()) this.host.begun(row);
    this.host.wake();
  }

  /** Nothing is in flight or due: the saga pauses, is stuck, or ends. */
  async #rest(laterMs: number, waits: Waits): Promise<void> {
    const [table, { end }] = [this.#table, this.#replay];
    const mistake = table.turned ? undefined : this.#mistake();
    const isWaitingToTurn =
      table.reason !== undefined && this.#problem === undefined && this.#inDoubt().length === 0;
    if (mistake !== undefined && !isWaitingToTurn)
      return this.#stick(mistake, this.#record.halted === undefined ? this.retryAtMs() : NEVER_MS);
    if (laterMs < Infinity || this.#children().length > 0) {
      const childrenMs = this.#children().some(([, { child }]) => child === undefined)
        ? this.#childrenDueMs
        : this.#childrenRetryMs;
      await this.#write('retry', this.#changes(), Math.min(laterMs, childrenMs, NEVER_MS));
      return;
    }
    if (table.stuck.size > 0) return this.#stick(undefined, NEVER_MS);
    if (table.turned) return this.#finish({ status: 'compensated' });
    if (end === undefined || 'error' in end) {
      const message =
        'the function has not ended, and waits for no step; it may await only what s gives, so move other awaits into steps';
      return this.#stick(describeError(new TccSagaError('FUNCTION_STALLED', message)), this.retryAtMs());
    }
    if ('result' in end) return this.#finish({ status: 'completed', result: end.result });
    const next = await this.#rowOf(this.definition, end.next, 'next run', this.#record.parent);
    if (next === undefined) return this.#stick(this.#mistake(), this.retryAtMs());
    await this.#finish({ status: 'completed', continuedAs: next.id }, (tx) =>
      beginNextRun(this.host.store, tx, this.id, next, waits.taken),
    );
    if (this.instanceError === undefined) this.#begun(next);
  }

  async #stick(error: string | undefined, untilMs: number): Promise<void> {
    this.instanceError = error;
    await this.#write('retry', this.#changes('stuck'), untilMs);
  }

  async #finish(
    end: Pick<SagaRecord, 'status' | 'result' | 'continuedAs'>,
    beginNext?: EndHook,
  ): Promise<void> {
    if (this.isStopped()) return;
    const table = this.#table;
    const steps = new Map(table.steps);
    // The table stays as it is, for the case that the hook fails.
    for (const [name, step] of table.openSteps())
      steps.set(name, { ...step, state: 'skipped', dropped: true });
    const record: SagaRecord = { ...this.#changes(), ...end, steps: Object.fromEntries(steps) };
    const { parent } = record;
    const own = beginNext ?? this.hookOf(record);
    const wakeParent: EndHook = async (tx) => {
      await own?.(tx);
      await this.host.store.nudge(tx, parent ?? '');
    };
    const hook = parent === undefined || beginNext !== undefined ? own : wakeParent;
    const written = this.write(this.row('end', record, 0), record, hook);
    this.writing = written;
    if ((await written) === 'hook-failed') await this.#write('retry', this.#changes(), this.retryAtMs());
    else if (parent !== undefined) this.host.wake();
  }

  async #write(why: 'decision' | 'retry', record: SagaRecord, untilMs = 0): Promise<void> {
    if (!this.isStopped()) await (this.writing = this.write(this.row(why, record, untilMs), record));
  }

  /** The record for the next write, with the steps that changed and those that need attention. */
  #changes(status: SagaStatus = this.#table.turned ? 'compensating' : 'running'): SagaRecord {
    const table = this.#table;
    const { reason, turned, changed, stuck, open } = table;
    const undoing = turned ? table.nextToUndo() : undefined;
    const steps = Object.fromEntries(
      table.entries([...changed, ...open, ...stuck, ...(undoing === undefined ? [] : [undoing])]),
    );
    changed.clear();
    this.#hasTurned = false;
    const record = { ...this.#record, status, steps, read: this.mail.length };
    return { ...record, ...(reason !== undefined && { reason }), ...(turned && { turned }) };
  }

  #needsAdmission(): boolean {
    const { limit } = this.definition;
    const hasStarted =
      this.instance.queued === false ||
      [...this.#table.steps.values()].some((step) => step.inherited !== true);
    return limit !== undefined && !hasStarted && this.#table.reason === undefined;
  }

  /** The children that run, or are about to begin. */
  #children(): [string, StepRecord][] {
    const isGoing = this.#isGoing();
    return this.#table
      .openSteps()
      .filter(([, { via, child }]) => via === 'child' && (child !== undefined || isGoing));
  }

  #inDoubt(): [string, StepRecord][] {
    return this.#table
      .openSteps()
      .filter(([name, step]) => this.#table.isInDoubt(step, this.#inFlight.has(name)));
  }

  /** Whether new steps may begin. */
  #isGoing(): boolean {
    return this.#table.reason === undefined && this.#mistake() === undefined;
  }

  #mistake(): string | undefined {
    const error = this.#replay.mistake ?? this.#problem;
    return this.#record.halted ?? (error === undefined ? undefined : describeError(error));
  }

  #requestOf(name: string): Request {
    const asked = this.#replay.asked.get(name);
    if (asked === undefined) throw new Error(`the step ${name} is stored, but the replay did not ask for it`);
    return asked.request;
  }

  #wake(): void {
    if (this.#table.reason !== undefined && this.#childrenRetryMs === Infinity) this.#childrenDueMs = 0;
    this.#quiet?.resolve();
    this.#quiet = undefined;
  }
}
