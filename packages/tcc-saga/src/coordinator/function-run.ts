/** The driver of a function saga: it replays the function, hands it outcomes, and executes the moves of `core/function.ts`. */
import { asError, describeError } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import * as core from '../core/function.js';
import {
  NEVER_MS,
  type SagaClaim,
  type SagaOrder,
  type SagaRecord,
  type SagaStatus,
  type StepResult,
  without,
} from '../core/saga.js';
import { isWait, StepTable } from '../core/step-table.js';
import { BranchRefused } from '../errors.js';
import type { Asked } from '../function/asked.js';
import type { FunctionSaga } from '../function/contract.js';
import * as mistakes from '../function/mistakes.js';
import { callbacksDone, Replay } from '../function/replay.js';
import { attemptAt, stepContext } from '../function/step-context.js';
import type { BeginRow, EndHook, StoreRow } from '../stores/store.js';
import { inputOf, storedOutput } from '../values.js';
import { type ChildEnd, lookAtChildren, rowOfHeld, type Wanted } from './child-steps.js';
import { beginNextRun, noteRecentRun, resultOfChild } from './children.js';
import { derivedId, type Origin } from './first-row.js';
import { park, unpark } from './parked-replays.js';
import type { RunEnd } from './run.js';
import { type StepAttempt, StepRun } from './step-run.js';
import { Waits } from './waits.js';
import { Wakeups } from './wakeups.js';
import { thrownOf } from './failures.js';

/** How often a saga that is in memory anyway polls its children. One that is paused is woken by their ends. */
const CHILDREN_MS = 1_000;
/** A queued saga looks this often whether its definition still has a limit. */
const QUEUED_MS = 3_600_000;

/** A function saga in the hands of one coordinator. */
export class FunctionRun extends StepRun<FunctionSaga> {
  #record: SagaRecord = { status: 'running', steps: {} };
  #table = new StepTable(this.#record);
  /** Whether `#table` holds all that is durable, so that it may be written. */
  #isKnown = false;
  #replay = new Replay({ id: '', input: undefined, seed: '', startedMs: 0 });
  readonly #inFlight = new Map<string, StepAttempt>();
  /** A mistake that keeps the saga from going forward, besides those that the replay finds. */
  #problem: Error | undefined;
  /** Whether the saga has begun to go back since the last write. */
  #hasTurned = false;
  /** The next poll of the children and the mail, and the start of the last one: all that happened before it is known. */
  readonly #poll = { dueMs: 0, knownMs: 0, hasFailed: false };
  /** The ends of children that the function has not got yet, the earliest first. */
  #childEnds: ChildEnd[] = [];
  readonly #wakeups = new Wakeups();

  protected override resume(record: SagaRecord, claim: SagaClaim): void {
    this.#record = { startedMs: claim.nowMs, ...without(record, 'reason'), steps: {} };
    this.#poll.knownMs = claim.nowMs;
    this.#load(record, claim);
    this.#work(record, claim).catch((error: unknown) => {
      this.report('load', error);
      this.lose();
    });
  }

  #load(record: SagaRecord, claim: SagaClaim): void {
    this.#table = new StepTable(record);
    this.#isKnown = true;
    const { seed = '', reseeds, startedMs = 0 } = this.#record;
    const start = { id: this.id, input: inputOf(this.instance), seed, reseeds, startedMs };
    this.#replay = unpark(this.host, start, this.#table) ?? new Replay(start);
    this.#replay.onOutside = (error) => {
      this.#record = { ...this.#record, halted: describeError(error) };
      this.#wake();
    };
    if (claim.late) this.#table.wantTurn('deadline');
    this.onMail(this.mail.slice(record.read ?? 0).flatMap(({ order }) => order ?? []));
  }

  protected override onMail(orders: readonly SagaOrder[]): void {
    for (const order of orders) {
      if (order.type === 'retry') this.#record = without(this.#record, 'halted', 'repeatsUndone');
      if (order.type === 'skip' && this.#record.halfDone?.includes(order.step) === true)
        this.#table.amend([order.step], { state: 'compensated' });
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

  protected override handOverSteps(): StoreRow | undefined {
    if (!this.#isKnown) return undefined;
    this.#table.handOver(this.#inFlight.keys());
    return this.row('retry', this.#changes(), 0);
  }

  /** The life of this run. */
  async #work(stored: SagaRecord, claim: SagaClaim): Promise<void> {
    if (this.#needsAdmission()) return this.#joinQueue();
    const difference = await this.#catchUp(stored, claim);
    if (difference !== undefined) return this.#stick(mistakes.notDeterministic(this.id, difference));
    const table = this.#table;
    const waits = new Waits(table, this.#replay.asked, this.mail, (...signal) => this.payloadOf(...signal));

    while (!this.isStopped()) {
      this.#wakeups.reset();
      if (this.#pollMs(waits) <= this.nowMs()) await this.#pollOthers(waits);
      await this.#tellFunction(waits);
      const nowMs = this.nowMs();
      if (this.isStopped() || this.#wakeups.hasCome || this.#pollMs(waits) <= nowMs) continue;
      const hasNewChild = core.openChildren(this.#state()).some(([, { child }]) => child === undefined);
      const childrenMs = this.#poll.hasFailed || hasNewChild ? this.#poll.dueMs : Infinity;
      const waitsMs = Math.max(waits.dueMs(), this.#poll.hasFailed ? this.#poll.dueMs : 0);
      const move = core.nextMove(this.#state(), { nowMs, waitsMs, childrenMs });
      if (move.type === 'turn') {
        table.turn();
        this.#hasTurned = true;
      } else if (move.type === 'fail') {
        this.#replay.failByBranch();
      } else if (move.type === 'undo-losers') {
        table.amend(move.steps, { lost: true });
      } else if (move.type !== 'invoke') {
        return this.#rest(move, waits);
      } else if (!(await this.#invokeAll(move))) {
        const untilMs = Math.min(move.untilMs, this.#pollMs(waits));
        await this.#wakeups.sleep(this.host.runtime, untilMs < NEVER_MS ? untilMs - this.nowMs() : undefined);
      }
    }
  }

  /** Replays the function through its history. Returns how it departs from it, if it does. */
  async #catchUp(stored: SagaRecord, claim: SagaClaim): Promise<string | undefined> {
    let difference = await this.#replay.catchUp(this.definition, new Map(this.#table.steps));
    // Nothing has run: its only steps are the intents with which it was begun, perhaps by older code.
    const isUntouched = (): boolean =>
      Object.values(stored.steps).every(({ handOvers }) => handOvers === undefined);
    if (difference !== undefined && stored.startedMs === undefined && isUntouched() && !this.isStopped()) {
      this.forgetSteps();
      this.#load({ ...stored, steps: {} }, claim);
      difference = await this.#replay.catchUp(this.definition, new Map());
    }
    if (difference !== undefined) return difference;
    for (const [name] of this.#table.openSteps())
      this.#table.giveUpIfExhausted(name, this.#asked(name).request, this.nowMs());
    return undefined;
  }

  /** Hands the function all outcomes that there are, one at a time, and notes the steps that it asks for. */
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
      const nowMs = this.nowMs();
      for (const asked of core.isGoing(this.#state()) ? replay.news.splice(0) : []) {
        const { traits } = asked.request;
        if (traits.via === 'child') this.#poll.dueMs = 0;
        if (isWait(traits)) waits.update(asked, nowMs);
        else if (!table.steps.has(asked.name))
          table.set(asked.name, { state: 'running', begunMs: nowMs, ...traits });
      }
      const childMs = this.#childEnds[0]?.atMs ?? Infinity;
      const limitsMs = Math.min(childMs, this.#listens(waits) ? this.#poll.knownMs : nowMs);
      if (core.waitsGoOn(this.#state()) && waits.endOne(nowMs, childMs, limitsMs)) continue;
      const ended = this.#childEnds.shift();
      if (ended === undefined) return;
      this.#takeEnd(ended);
    }
  }

  #takeEnd({ name, child }: ChildEnd): void {
    if (this.#table.steps.get(name)?.state !== 'running') return;
    const { isAbandoned, request } = this.#asked(name);
    const result = resultOfChild(child);
    this.dependOnEnd(child.id);
    if (isAbandoned && result.outcome === 'succeeded' && request.compensate !== undefined)
      this.#table.completedTooLate(name, result, this.nowMs());
    else this.#table.returned(name, 'run', result, request, this.nowMs());
  }

  /** An error that leaves the function turns the saga back. */
  #noteError(): void {
    const { end } = this.#replay;
    if (end === undefined || !('error' in end) || !core.isGoing(this.#state())) return;
    if (this.#table.isPastPivot) {
      this.#problem = mistakes.failedAfterPivot(end.error);
      return;
    }
    this.#table.wantTurn(end.error instanceof BranchRefused ? 'refused' : 'failed');
    this.#record = { ...this.#record, ...thrownOf(end.error) };
    this.host.failures.thrown(this.definition.name, end.error);
    this.#wake();
  }

  /** Invokes the steps that are still due once they are durable. Returns whether a transaction ran, which nothing may overlap. */
  async #invokeAll({ steps: due, interrupt }: Extract<core.Move, { type: 'invoke' }>): Promise<boolean> {
    if (interrupt) this.interrupt('turns back whatever this step does');
    // No step is invoked before its intent is durable, and none is compensated before the turn is.
    if (this.#table.changed.size > 0 || this.#hasTurned) await this.#write('decision', this.#changes());
    const steps = new Map(this.isStopped() ? [] : core.stepsToInvoke(this.#state()));
    const ready = due.filter((name) => steps.has(name) && !this.#table.changed.has(name));
    const local = ready.find((name) => steps.get(name)?.via === 'transaction');
    for (const name of ready)
      if (steps.get(name)?.via !== 'transaction')
        void this.#asked(name).scope.runInAsyncScope(() => this.#invoke(name));
    if (local !== undefined)
      await (this.writing = this.#asked(local).scope.runInAsyncScope(() => this.#transact(local)));
    return local !== undefined;
  }

  async #invoke(name: string): Promise<void> {
    const call = attemptAt(this.#table, this.#asked(name));
    this.#inFlight.set(name, call);
    const result = await this.#call(call, undefined).catch((error: unknown) => this.#failed(call, error));
    while (!this.#isKnown && !this.isStopped()) await this.writing;
    if (this.isStopped() || this.#inFlight.get(name) !== call) return;
    this.#inFlight.delete(name);
    this.#table.returned(name, call.op, result, call.limits, this.nowMs());
    this.#wake();
  }

  /** Runs a step in one transaction with its record. */
  async #transact(name: string): Promise<void> {
    const call = attemptAt(this.#table, this.#asked(name));
    const before = this.#table.steps.get(name);
    const apply = (result: StepResult): void => {
      this.#table.returned(name, call.op, result, call.limits, this.nowMs());
    };
    try {
      await this.#commitWith([name], async (tx) => {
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

  /** Commits `work` together with the change of these steps that it returns. If it rejects, nothing has changed. */
  async #commitWith(names: string[], work: (tx: SqlTransaction) => Promise<() => void>): Promise<void> {
    let sent: { readonly row: StoreRow; readonly takeBack: () => void } | undefined;
    const rolledBack = (): void => {
      sent?.takeBack();
      if (sent !== undefined && this.untilDeadlineMs() <= 0) this.onLate();
      [sent, this.#isKnown] = [undefined, true];
    };
    const result = await this.saveAfter(async (tx) => {
      rolledBack();
      const change = await work(tx);
      const takeBack = this.#table.savepoint(names);
      change();
      // Until the commit is confirmed, only the database knows whether the step happened. A hand-over must not guess.
      this.#isKnown = false;
      this.point('deciding');
      return (sent = { row: this.row('decision', this.#changes(), 0), takeBack }).row;
    }).catch((error: unknown) => {
      rolledBack();
      throw error;
    });
    if (sent === undefined || result === 'stopped') return;
    this.#isKnown = true;
    this.decided(sent.row, result.mail);
  }

  #call(call: StepAttempt, tx: SqlTransaction | undefined): Promise<StepResult> {
    const { op, name, limits } = call;
    const work = async (controls: [AbortSignal, () => void]): Promise<StepResult> => {
      const context = stepContext(this.instance, call, this.#table.steps.get(name), ...controls);
      const answer = await this.#asked(name).request[op]?.(context, tx);
      return {
        outcome: 'succeeded',
        ...(op === 'run' && storedOutput(`the result of step ${name}`, answer)),
      };
    };
    const terms = { ...limits, hasConnection: tx !== undefined };
    return this.attempt(op, name, terms, (...given) =>
      this.limited(limits, this.#table.steps.get(name), given, () => work(given)),
    );
  }

  #failed(call: StepAttempt, error: unknown): StepResult {
    const step = this.#table.steps.get(call.name);
    return this.failed(call, error, step !== undefined && this.#table.isRepeated(step, call.op, call.limits));
  }

  /** Whether a signal or the end of a child may have come before a time limit. */
  #listens(waits: Waits): boolean {
    return waits.wantsSignal() || core.openChildren(this.#state()).length > 0;
  }

  /** The time of the next poll. A time limit ends a wait only after a poll has shown that nothing else came in time. */
  #pollMs(waits: Waits): number {
    const { dueMs, knownMs, hasFailed } = this.#poll;
    const limitMs = core.waitsGoOn(this.#state()) && this.#listens(waits) ? waits.dueMs() : Infinity;
    return Math.min(
      core.openChildren(this.#state()).length > 0 ? dueMs : Infinity,
      limitMs > knownMs ? Math.max(limitMs, hasFailed ? dueMs : 0) : Infinity,
    );
  }

  /** Reads new mail and the ends of children, cancels the children that nobody wants, and begins those that were asked for. */
  async #pollOthers(waits: Waits): Promise<void> {
    const sinceMs = this.nowMs();
    const isUnwanted = (name: string): boolean =>
      !this.isStopped() && (core.cancelsChildren(this.#state()) || this.#asked(name).isAbandoned);
    Object.assign(this.#poll, { dueMs: sinceMs + CHILDREN_MS, hasFailed: false });
    try {
      const isLimitDue = waits.dueMs() > this.#poll.knownMs && waits.dueMs() <= sinceMs;
      const readsMail = isLimitDue && waits.wantsSignal();
      const [own] = readsMail ? await this.host.store.find({ ids: [this.id], limit: 1 }) : [];
      if (own !== undefined) this.receive(own.mail);
      const { ends, missing } = await lookAtChildren(
        this.host,
        this.id,
        core.openChildren(this.#state()),
        isUnwanted,
      );
      this.#childEnds = ends;
      this.#problem = missing ?? this.#problem;
      if (readsMail || !waits.wantsSignal()) this.#poll.knownMs = sinceMs;
      if (core.isGoing(this.#state()) && !this.isStopped()) await this.#beginChildren();
    } catch (error) {
      this.report('load', error);
      Object.assign(this.#poll, { dueMs: this.nowMs() + CHILDREN_MS, hasFailed: true });
    }
  }

  /** Children begin in the fenced write that records them, so a coordinator that was replaced begins none. */
  async #beginChildren(): Promise<void> {
    const rows = new Map<string, BeginRow>();
    for (const [name, step] of core.openChildren(this.#state())) {
      const { child } = this.#asked(name).request;
      if (step.child !== undefined || child === undefined) continue;
      const row = await this.#rowOf(`child ${name}`, child.definition, {
        input: child.input,
        parent: this.id,
      });
      if (row === undefined) return;
      rows.set(name, row);
    }
    if (rows.size === 0 || this.isStopped()) return;
    const committed = this.#commitWith([...rows.keys()], async (tx) => {
      for (const row of rows.values()) await this.host.store.beginIn(tx, row);
      return () => {
        for (const [name, row] of rows) this.#table.amend([name], { child: row.id });
      };
    });
    this.writing = committed.catch(() => undefined);
    await committed;
    for (const row of rows.values()) this.#begun(row);
    // One that has lost its race already is cancelled now.
    if ([...rows.keys()].some((name) => this.#asked(name).isAbandoned)) this.#poll.dueMs = 0;
  }

  /** The row of a child or of the next run; undefined if there is a problem with it. */
  async #rowOf(what: string, wanted: Wanted, facts: Origin): Promise<BeginRow | undefined> {
    const id = derivedId(`${what} of ${this.id} ${String(this.#record.seed)}`);
    const { headers } = this.instance.record;
    return rowOfHeld(this.host, wanted, { id, headers, ...facts }).catch((error: unknown) => {
      this.#problem = asError(error);
      return undefined;
    });
  }

  #begun(row: BeginRow): void {
    if (!this.isStopped()) this.host.begun(row);
    this.host.wake();
  }

  /** Makes the last write of this run: the saga pauses, is stuck, or ends. */
  async #rest(move: Extract<core.Move, { type: 'pause' | 'stick' | 'end' }>, waits: Waits): Promise<void> {
    const { end } = this.#replay;
    this.#record = without(this.#record, 'halfDone');
    if (core.openChildren(this.#state()).length > 0) park(this.host, this.id, this.#replay);
    if (move.type === 'pause') return this.#write('retry', this.#changes(), move.untilMs);
    if (move.type === 'stick') {
      if (move.why === 'compensation') return this.#stick(undefined, NEVER_MS);
      if (move.why !== 'half done')
        return this.#stick(move.why === 'stalled' ? mistakes.functionStalled() : this.#mistake());
      this.#record = { ...this.#record, halfDone: move.steps };
      return this.#stick(mistakes.branchNotFinished(move.steps));
    }
    if (move.status === 'compensated' || end === undefined || 'error' in end)
      return this.#finish({ status: 'compensated' });
    if ('result' in end) return this.#finish({ status: 'completed', result: end.result });
    const { parent, firstRun = this.id } = this.#record;
    const facts = { input: end.next, parent, firstRun };
    const next = await this.#rowOf('next run', { name: this.definition.name, version: end.version }, facts);
    if (next === undefined) return this.#stick(this.#mistake());
    if (firstRun !== this.id) await noteRecentRun(this.host.store, firstRun, this.id);
    await this.#finish({ status: 'completed', continuedAs: next.id }, (tx) =>
      beginNextRun(this.host.store, tx, this.id, next, waits.taken),
    );
    if (this.instanceError === undefined) this.#begun(next);
  }

  /** A saga that is stuck is replayed now and then, unless it waits for a person. */
  async #stick(
    error: Error | string | undefined,
    untilMs = this.#record.halted === undefined ? this.retryAtMs() : NEVER_MS,
  ): Promise<void> {
    this.instanceError = error instanceof Error ? describeError(error) : error;
    await this.#write('retry', this.#changes('stuck'), untilMs);
  }

  async #finish(
    end: Pick<SagaRecord, 'status' | 'result' | 'continuedAs'>,
    beginNext?: EndHook,
  ): Promise<void> {
    if (this.isStopped()) return;
    const record: SagaRecord = { ...this.#changes(), ...end, steps: this.#table.stepsAtEnd() };
    const { parent } = record;
    const own = beginNext ?? this.hookOf(record);
    const wakeParent: EndHook = async (tx) => {
      // First, because the user's hook may change the role or the search path.
      await this.host.store.nudge(tx, parent ?? '');
      await own?.(tx);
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
    const { reason, turned } = this.#table;
    const steps = this.#table.takeChanges();
    this.#hasTurned = false;
    const record = { ...this.#record, status, steps, read: this.mail.length };
    return { ...record, ...(reason !== undefined && { reason }), ...(turned && { turned }) };
  }

  #needsAdmission(): boolean {
    const isWaiting = this.definition.limit !== undefined && this.instance.queued !== false;
    return isWaiting && !this.#table.hasOwnSteps() && this.#table.reason === undefined;
  }

  async #joinQueue(): Promise<void> {
    const record = without(this.#changes(), 'startedMs');
    const row = this.row('retry', record, this.nowMs() + QUEUED_MS);
    await (this.writing = this.write({ ...row, queueKey: record.key ?? 'all' }, record));
  }

  #state(): core.FunctionState {
    const { end } = this.#replay;
    const mistake = this.#mistake() === undefined ? 'none' : 'in the function';
    return {
      table: this.#table,
      inFlight: this.#inFlight,
      mistake: this.#problem === undefined ? mistake : 'lasting',
      leftovers: end === undefined || 'error' in end ? undefined : () => this.#replay.leftovers(),
    };
  }

  #mistake(): Error | string | undefined {
    const { halted, repeatsUndone } = this.#record;
    const isRisky = repeatsUndone === true && this.#replay.repeatsUuid;
    return (
      halted ?? this.#replay.mistake ?? this.#problem ?? (isRisky ? mistakes.rerunRepeatsUuid() : undefined)
    );
  }

  #asked(name: string): Asked {
    const asked = this.#replay.asked.get(name);
    if (asked === undefined) throw new Error(`the step ${name} is stored, but the replay did not ask for it`);
    return asked;
  }

  #wake(): void {
    if (this.#table.reason !== undefined && !this.#poll.hasFailed) this.#poll.dueMs = 0;
    this.#wakeups.wake();
  }
}
