/**
 * The driver of a function saga. It polls, stores and calls steps for a `FunctionMachine`, whose states `core/function.ts` names.
 *
 * Whatever decides the saga's way is stored before anything acts on it, and each write returns the newest mail. The run itself is:
 *
 * - `loading` until it has the stored steps;
 * - `working` while the machine holds all that is durable, so that it may be written;
 * - `committing` while only the database knows whether a step's transaction has happened. A hand-over then writes nothing.
 */
import { asError, describeError, sleep } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import * as core from '../core/function.js';
import {
  NEVER_MS,
  type SagaClaim,
  type SagaOrder,
  type SagaRecord,
  type StepResult,
  without,
} from '../core/saga.js';
import { StepTable } from '../core/step-table.js';
import type { FunctionSaga } from '../function/contract.js';
import { halfDoneSteps } from '../function/half-done.js';
import * as mistakes from '../function/mistakes.js';
import { Replay } from '../function/replay.js';
import { attemptAt, stepContext } from '../function/step-context.js';
import { type BeginRow, type EndHook, NEW_MAIL, type StoreRow } from '../stores/store.js';
import { inputOf, storedOutput } from '../values.js';
import { lookAtChildren, rowOfHeld, type Wanted } from './child-steps.js';
import { beginNextRun, noteRecentRun } from './children.js';
import { derivedId, type Origin } from './first-row.js';
import { FunctionMachine, type MachineHost } from './function-machine.js';
import { park, unpark } from './parked-replays.js';
import type { RunEnd } from './run.js';
import { type StepAttempt, StepRun } from './step-run.js';
import { Wakeups } from './wakeups.js';

/** A queued saga looks this often whether its definition still has a limit. */
const QUEUED_MS = 3_600_000;
/** Other work goes on between the trial replays of a run with more outcomes than this. */
const LONG_RUN = 50;

/** A function saga in the hands of one coordinator. */
export class FunctionRun extends StepRun<FunctionSaga> {
  #state: 'loading' | 'working' | 'committing' = 'loading';
  #saga!: FunctionMachine;
  readonly #wakeups = new Wakeups();

  protected override resume(record: SagaRecord, claim: SagaClaim): void {
    this.#load(record, claim);
    this.#work(record, claim).catch((error: unknown) => {
      this.report('load', error);
      this.lose();
    });
  }

  protected override onMail(orders: readonly SagaOrder[]): void {
    if (this.#state !== 'loading') this.#saga.follow(orders);
    this.#wakeups.wake();
  }

  protected override onLate(): void {
    this.#saga.table.wantTurn('deadline');
    this.onMail([]);
  }

  protected override end(end: RunEnd): void {
    super.end(end);
    this.#wakeups.wake();
  }

  protected override handOverSteps(): StoreRow | undefined {
    if (this.#state !== 'working') return undefined;
    this.#saga.takeAnswers();
    this.#saga.table.handOver(this.#saga.inFlight.keys());
    return this.row('retry', this.#saga.takeChanges(), 0);
  }

  /** The life of this run. */
  async #work(stored: SagaRecord, claim: SagaClaim): Promise<void> {
    if (this.#needsAdmission()) return this.#joinQueue();
    const difference = await this.#catchUp(stored, claim);
    if (difference !== undefined) return this.#stick(mistakes.notDeterministic(this.id, difference));
    const saga = this.#saga;

    while (!this.isStopped()) {
      this.#wakeups.reset();
      if (saga.pollMs() <= this.nowMs()) await this.#poll();
      await saga.tellFunction();
      const nowMs = this.nowMs();
      if (saga.isFull) await this.#write('decision');
      else if (!this.isStopped() && !this.#wakeups.hasCome && saga.pollMs() > nowMs) {
        const move = saga.nextMove(nowMs);
        if (move.type === 'invoke') await this.#invokeAll(move);
        else if (move.type === 'turn') saga.table.turn();
        else if (move.type === 'fail') saga.replay.failByBranch();
        else if (move.type === 'undo-losers') saga.table.amend(move.steps, { lost: true });
        else if (move.type === 'examine') await this.#examine(move.steps);
        else if ((await this.#rest(move)) !== 'new mail') return;
      }
    }
  }

  #load(stored: SagaRecord, claim: SagaClaim): void {
    const { seed = '', reseeds, startedMs = claim.nowMs } = stored;
    const start = { id: this.id, input: inputOf(this.instance), seed, reseeds, startedMs };
    const table = new StepTable(stored);
    const replay = unpark(this.host, start, table) ?? new Replay(start);
    const host: MachineHost = {
      mail: this.mail,
      accept: this.payloadOf.bind(this),
      readMail: () => this.refreshMail(),
      nowMs: this.nowMs.bind(this),
      isStopped: this.isStopped.bind(this),
      sawEnd: this.dependOnEnd.bind(this),
      threw: this.host.failures.thrown.bind(this.host.failures, this.definition.name),
    };
    const saga = new FunctionMachine(host, { ...stored, startedMs }, table, replay, this.instance.nowMs);
    replay.onOutside = (error) => {
      saga.record = { ...saga.record, halted: describeError(error) };
      this.#wakeups.wake();
    };
    [this.#saga, this.#state] = [saga, 'working'];
    if (claim.late) table.wantTurn('deadline');
    saga.follow(this.mail.slice(stored.read ?? 0).flatMap(({ order }) => order ?? []));
  }

  /** Replays the function through its history. Returns how it departs from it, if it does. */
  async #catchUp(stored: SagaRecord, claim: SagaClaim): Promise<string | undefined> {
    const { table, replay } = this.#saga;
    const difference = await replay.catchUp(this.definition, new Map(table.steps));
    if (difference === undefined) {
      for (const [name] of table.openSteps())
        table.giveUpIfExhausted(name, this.#saga.asked(name).request, this.nowMs());
      return undefined;
    }
    const hasRun = Object.values(stored.steps).some(({ handOvers }) => handOvers !== undefined);
    if (hasRun || stored.startedMs !== undefined || this.isStopped()) return difference;
    // Its only steps are the intents with which it was begun, perhaps by older code.
    this.forgetSteps();
    this.#load({ ...stored, steps: {} }, claim);
    return this.#saga.replay.catchUp(this.definition, new Map());
  }

  /** Invokes the steps that are still due once they are durable. Then it waits for a transaction among them, or the next event. */
  async #invokeAll(move: Extract<core.Move, { type: 'invoke' }>): Promise<void> {
    const saga = this.#saga;
    if (move.interrupt) this.interrupt('turns back whatever this step does');
    if (saga.hasChanges) await this.#write('decision');
    const steps = new Map(this.isStopped() ? [] : core.stepsToInvoke(saga));
    const ready = move.steps.filter((name) => steps.has(name) && !saga.table.changed.has(name));
    const isLocal = (name: string): boolean => steps.get(name)?.via === 'transaction';
    for (const name of ready.filter((one) => !isLocal(one)))
      void saga.asked(name).scope.runInAsyncScope(() => this.#invoke(name));
    const local = ready.find(isLocal);
    const untilMs = Math.min(move.untilMs, saga.pollMs());
    if (local !== undefined)
      await (this.writing = saga.asked(local).scope.runInAsyncScope(() => this.#transact(local)));
    else
      await this.#wakeups.sleep(this.host.runtime, untilMs < NEVER_MS ? untilMs - this.nowMs() : undefined);
  }

  async #invoke(name: string): Promise<void> {
    const { table, inFlight, arrivals } = this.#saga;
    const call = attemptAt(table, this.#saga.asked(name));
    inFlight.set(name, call);
    const result = await this.#call(call, undefined).catch((error: unknown) => this.#failed(call, error));
    if (!this.isStopped()) arrivals.answers.push({ call, result, atMs: this.nowMs() });
    this.#wakeups.wake();
  }

  /** Runs a step in one transaction with its record. */
  async #transact(name: string): Promise<void> {
    const { table } = this.#saga;
    const call = attemptAt(table, this.#saga.asked(name));
    const before = table.steps.get(name)?.state;
    const apply = (result: StepResult): void => {
      table.returned(name, call.op, result, call.limits, this.nowMs());
    };
    try {
      await this.#commitWith([name], call.limits.timeoutMs, async (tx) => {
        const result = await this.#call(call, tx);
        if (table.steps.get(name)?.state !== before) throw new Error('the step was skipped meanwhile');
        return apply.bind(undefined, result);
      });
    } catch (error) {
      this.#saga.takeAnswers();
      if (!this.isStopped() && table.steps.get(name)?.state === before) apply(this.#failed(call, error));
    }
  }

  /** Commits `work` together with the change of these steps that it returns. If it rejects, they have not changed. */
  async #commitWith(
    names: string[],
    timeoutMs: number | undefined,
    work: (tx: SqlTransaction) => Promise<() => void>,
  ): Promise<void> {
    let sent: { readonly row: StoreRow; readonly takeBack: () => void } | undefined;
    const rolledBack = (): void => {
      sent?.takeBack();
      if (sent !== undefined && this.untilDeadlineMs() <= 0) this.onLate();
      [sent, this.#state] = [undefined, 'working'];
    };
    const result = await this.saveAfter(async (tx) => {
      rolledBack();
      const change = await work(tx);
      this.#saga.takeAnswers();
      const takeBack = this.#saga.table.savepoint(names);
      change();
      this.#state = 'committing';
      this.point('deciding');
      return (sent = { row: this.row('decision', this.#saga.takeChanges(), 0), takeBack }).row;
    }, timeoutMs).catch((error: unknown) => {
      rolledBack();
      throw error;
    });
    if (sent === undefined || result === 'stopped') return;
    this.#state = 'working';
    this.decided(sent.row, result.mail);
  }

  #call(call: StepAttempt, tx: SqlTransaction | undefined): Promise<StepResult> {
    const { op, name, limits } = call;
    const known = this.#saga.table.steps.get(name);
    const work = async (controls: [AbortSignal, () => void]): Promise<StepResult> => {
      const context = stepContext(this.instance, call, known, ...controls);
      const answer = await this.#saga.asked(name).request[op]?.(context, tx);
      return {
        outcome: 'succeeded',
        ...(op === 'run' && storedOutput(`the result of step ${name}`, answer)),
      };
    };
    const terms = { ...limits, hasConnection: tx !== undefined };
    return this.attempt(op, name, terms, (...given) => this.limited(limits, known, given, () => work(given)));
  }

  #failed(call: StepAttempt, error: unknown): StepResult {
    const { table } = this.#saga;
    const step = table.steps.get(call.name);
    return this.failed(call, error, step !== undefined && table.isRepeated(step, call.op, call.limits));
  }

  /** Reads new mail and the ends of children, cancels the children that nobody wants, and begins those that were asked for. */
  async #poll(): Promise<void> {
    const [saga, sinceMs] = [this.#saga, this.nowMs()];
    saga.arrivals.polling(sinceMs);
    const unwanted = core.unwantedChildren(saga);
    if (unwanted.size > 0 && saga.hasChanges) await this.#write('decision');
    try {
      if (saga.waits.wantsSignal()) await this.readMail();
      const cancels = (name: string): boolean => unwanted.has(name) && !this.isStopped();
      const { ends, missing } = await lookAtChildren(this.host, this.id, core.openChildren(saga), cancels);
      [saga.arrivals.childEnds, saga.arrivals.knownMs] = [ends, sinceMs];
      saga.problem = missing ?? saga.problem;
      if (core.isGoing(saga) && !this.isStopped()) await this.#beginChildren();
    } catch (error) {
      this.report('load', error);
      saga.arrivals.pollFailed(this.nowMs());
    }
  }

  /** Children begin in the fenced write that records them, so a coordinator that was replaced begins none. */
  async #beginChildren(): Promise<void> {
    const [saga, rows] = [this.#saga, new Map<string, BeginRow>()];
    for (const [name, step] of core.openChildren(saga)) {
      const { child } = saga.asked(name).request;
      if (step.child !== undefined || child === undefined) continue;
      const row = await this.#rowOf(`child ${name}`, child.definition, {
        input: child.input,
        parent: this.id,
      });
      if (row === undefined) return;
      rows.set(name, row);
    }
    if (rows.size === 0 || this.isStopped()) return;
    const committed = this.#commitWith([...rows.keys()], undefined, async (tx) => {
      for (const row of rows.values()) await this.host.store.beginIn(tx, row);
      return () => {
        for (const [name, row] of rows) saga.table.amend([name], { child: row.id });
      };
    });
    this.writing = committed.catch(() => undefined);
    await committed;
    for (const row of rows.values()) this.#begun(row);
    // One that has lost its race already is cancelled now.
    if (core.unwantedChildren(saga).size > 0) saga.arrivals.childrenMs = 0;
  }

  /** The row of a child or of the next run; undefined if there is a problem with it. */
  async #rowOf(what: string, wanted: Wanted, facts: Origin): Promise<BeginRow | undefined> {
    const id = derivedId(`${what} of ${this.id} ${String(this.#saga.record.seed)}`);
    const { headers } = this.instance.record;
    return rowOfHeld(this.host, wanted, { id, headers, ...facts }).catch((error: unknown) => {
      this.#saga.problem = asError(error);
      return undefined;
    });
  }

  #begun(row: BeginRow): void {
    if (!this.isStopped()) this.host.begun(row);
    this.host.wake();
  }

  /** Finds out which of these steps are half done. */
  async #examine(names: readonly string[]): Promise<void> {
    const { replay } = this.#saga;
    const standing = names.map((name) => this.#saga.asked(name));
    replay.halfDone = await halfDoneSteps(replay, standing, async (steps) => {
      if (replay.delivered > LONG_RUN) await sleep(this.host.runtime, 0);
      this.stopSignal.throwIfAborted();
      return replay.without(new Set(steps), this.definition, inputOf(this.instance));
    }).catch((error: unknown) => {
      if (!this.isStopped()) throw error;
      return undefined;
    });
  }

  /** Makes the last write of this run: the saga pauses, is stuck, or ends. New mail may keep it from ending. */
  async #rest(
    move: Extract<core.Move, { type: 'pause' | 'stick' | 'end' }>,
  ): Promise<'new mail' | undefined> {
    const saga = this.#saga;
    const { end } = saga.replay;
    saga.record = { ...without(saga.record, 'halfDone'), ...('steps' in move && { halfDone: move.steps }) };
    if (core.openChildren(saga).length > 0) park(this.host, this.id, saga.replay);
    if (move.type === 'pause') await this.#write('retry', move.untilMs);
    else if (move.type === 'stick') await this.#stickFor(move);
    else if (move.status === 'compensated' || end === undefined || 'error' in end)
      await this.#finish({ status: 'compensated' });
    else if ('next' in end) await this.#continueAs(end.next, end.version);
    // The function has to be replayed, because it has seen the time-out.
    else if (saga.waits.takeBackTimeOut(this.nowMs())) await this.#write('retry');
    else return this.#finish({ status: 'completed', result: end.result });
    return undefined;
  }

  #stickFor(move: Extract<core.Move, { type: 'stick' }>): Promise<void> {
    if (move.why === 'compensation') return this.#stick(undefined, NEVER_MS);
    if (move.why === 'half done') return this.#stick(mistakes.branchNotFinished(move.steps));
    return this.#stick(move.why === 'stalled' ? mistakes.functionStalled() : this.#saga.whyHalted());
  }

  /** A saga that is stuck is replayed now and then, unless it waits for a person. */
  #stick(
    error: Error | string | undefined,
    untilMs = this.#saga.record.halted === undefined ? this.retryAtMs() : NEVER_MS,
  ): Promise<void> {
    this.instanceError = typeof error === 'object' ? describeError(error) : error;
    return this.#write('retry', untilMs, 'stuck');
  }

  async #continueAs(input: unknown, version: number | undefined): Promise<void> {
    const { parent, firstRun = this.id } = this.#saga.record;
    const next = await this.#rowOf(
      'next run',
      { name: this.definition.name, version },
      { input, parent, firstRun },
    );
    if (next === undefined) return this.#stick(this.#saga.whyHalted());
    if (firstRun !== this.id) await noteRecentRun(this.host.store, firstRun, this.id);
    await this.#finish({ status: 'completed', continuedAs: next.id }, (tx) =>
      beginNextRun(this.host.store, tx, this.id, next, this.#saga.waits.taken),
    );
    if (this.instanceError === undefined) this.#begun(next);
  }

  async #finish(end: Partial<SagaRecord>, beginNext?: EndHook): Promise<'new mail' | undefined> {
    if (this.isStopped()) return undefined;
    const record = this.#saga.recordWith({ ...end, steps: this.#saga.table.stepsAtEnd() });
    const row = this.row('end', record, 0);
    const written = this.write(row, record, beginNext ?? this.#lastHook(record, row.mailCount));
    this.writing = written;
    const hasFailed = (await written) === 'hook-failed';
    if (hasFailed && this.mail.length > row.mailCount) return 'new mail';
    if (hasFailed) await this.#write('retry', this.retryAtMs());
    else if (record.parent !== undefined) this.host.wake();
    return undefined;
  }

  /** The work in the transaction that ends the saga. Its row is locked by then, so no signal can follow the last look at the mail. */
  #lastHook(record: SagaRecord, mailCount: number): EndHook | undefined {
    const [{ store }, own] = [this.host, this.hookOf(record)];
    const readsMail = record.status === 'completed' && this.#saga.waits.hasEmptyMailbox;
    if (!readsMail && record.parent === undefined) return own;
    return async (tx) => {
      if (readsMail) await this.readMail(tx);
      if (this.mail.length > mailCount) throw NEW_MAIL;
      if (record.parent !== undefined) await store.nudge(tx, record.parent);
      // Last, because the user's hook may change the role or the search path.
      await own?.(tx);
    };
  }

  async #write(why: 'decision' | 'retry', untilMs = 0, status?: 'stuck'): Promise<void> {
    if (this.isStopped()) return;
    const record = this.#saga.takeChanges(status);
    await (this.writing = this.write(this.row(why, record, untilMs), record));
  }

  #needsAdmission(): boolean {
    const isWaiting = this.definition.limit !== undefined && this.instance.queued !== false;
    return isWaiting && !this.#saga.table.hasOwnSteps() && this.#saga.table.reason === undefined;
  }

  async #joinQueue(): Promise<void> {
    const record = without(this.#saga.takeChanges(), 'startedMs');
    const row = this.row('retry', record, this.nowMs() + QUEUED_MS);
    await (this.writing = this.write({ ...row, queueKey: record.key ?? 'all' }, record));
  }
}
