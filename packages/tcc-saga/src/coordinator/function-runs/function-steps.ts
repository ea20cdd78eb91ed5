/** Calls the steps and compensations of a function saga, and gives their results to its machine. */
import * as core from '../../core/function.js';
import { NEVER_MS, type StepResult } from '../../core/saga.js';
import { attemptAt } from '../../function/step-context.js';
import type { Transaction } from '../../stores/store.js';
import type { FunctionMachine } from './function-machine.js';
import type { Run } from '../run/run.js';
import { callStep, resultOfError, type StepAttempt } from '../run/step-attempts.js';
import type { Wakeups } from './wakeups.js';
import type { FunctionWriter } from './function-writer.js';

/** See the top of this file. */
export class FunctionSteps {
  readonly #run: Run;
  readonly #saga: FunctionMachine;
  readonly #writer: FunctionWriter;
  readonly #wakeups: Wakeups;
  readonly #isTask: boolean;

  constructor(run: Run, saga: FunctionMachine, writer: FunctionWriter, wakeups: Wakeups, isTask: boolean) {
    this.#run = run;
    this.#saga = saga;
    this.#writer = writer;
    this.#wakeups = wakeups;
    this.#isTask = isTask;
  }

  /** Invokes the steps that are still due once they are durable. Then it waits for a transaction among them, or the next event. */
  async invokeAll(move: Extract<core.Move, { type: 'invoke' }>): Promise<void> {
    const saga = this.#saga;
    if (move.interrupt) this.#run.interrupt('turns back whatever this step does');
    if (saga.hasChanges) await this.#writer.write('decision');
    const steps = new Map(this.#run.isStopped() ? [] : core.stepsToInvoke(saga));
    const ready = move.steps.filter((name) => steps.has(name) && !saga.table.changed.has(name));
    const isLocal = (name: string): boolean => steps.get(name)?.via === 'transaction';
    for (const name of ready.filter((one) => !isLocal(one)))
      void saga.asked(name).scope.runInAsyncScope(() => this.#invoke(name));
    const local = ready.find(isLocal);
    const untilMs = Math.min(move.untilMs, saga.pollMs());
    if (local !== undefined)
      await this.#run.writing(saga.asked(local).scope.runInAsyncScope(() => this.#transact(local)));
    else
      await this.#wakeups.sleep(
        this.#run.host.runtime,
        untilMs < NEVER_MS ? untilMs - this.#run.nowMs() : undefined,
      );
  }

  async #invoke(name: string): Promise<void> {
    const call = this.#saga.beginAttempt(name);
    const result = await this.#call(call, undefined).catch((error: unknown) => this.#failed(call, error));
    if (!this.#run.isStopped()) this.#saga.answered({ call, result, atMs: this.#run.nowMs() });
    this.#wakeups.wake();
  }

  /** Runs a step in one transaction with its record. */
  async #transact(name: string): Promise<void> {
    const { table } = this.#saga;
    const call = attemptAt(table, this.#saga.asked(name));
    const before = table.steps.get(name)?.state;
    const apply = (result: StepResult): void => {
      this.#saga.returned(call, result, this.#run.nowMs());
    };
    try {
      await this.#writer.commitWith([name], call.limits.timeoutMs, async (tx) => {
        const result = await this.#call(call, tx);
        if (table.steps.get(name)?.state !== before) throw new Error('the step was skipped meanwhile');
        return apply.bind(undefined, result);
      });
    } catch (error) {
      this.#saga.takeAnswers();
      if (!this.#run.isStopped() && table.steps.get(name)?.state === before) apply(this.#failed(call, error));
    }
  }

  #call(call: StepAttempt, tx: Transaction | undefined): Promise<StepResult> {
    const known = this.#saga.table.steps.get(call.name);
    return callStep(this.#run, { ...call, known }, this.#saga.asked(call.name).request, {
      tx,
      isTask: this.#isTask,
    });
  }

  #failed(call: StepAttempt, error: unknown): StepResult {
    const { table } = this.#saga;
    const step = table.steps.get(call.name);
    return resultOfError(
      this.#run,
      call,
      error,
      step !== undefined && table.isRepeated(step, call.op, call.limits),
      table.isPastPivot,
    );
  }
}
