/**
 * The first attempt at a new task, without a replay of its function. If the attempt succeeds and nothing else has happened, the task
 * ends with the record that `FunctionRun` would write, for less than half of the processor time. At any other event a `FunctionRun` takes
 * over, with the attempt in flight.
 */
import {
  afterRun,
  type SagaClaim,
  type SagaOrder,
  type SagaRecord,
  type StepResult,
} from '../../core/saga.js';
import type { FunctionSaga } from '../../function/contract.js';
import type { Request } from '../../function/requests.js';
import { requestOfTask, TASK_STEP } from '../../function/task.js';
import type { StoreRow } from '../../stores/store.js';
import type { Answer } from './arrivals.js';
import { FunctionRun } from './function-run.js';
import type { Journal, SagaDriver } from '../run/journal.js';
import { callStep, resultOfError, type StepAttempt } from '../run/step-attempts.js';

/** The driver of a function saga or a task. */
export function functionDriver(
  definition: FunctionSaga,
  journal: Journal,
  stored: SagaRecord,
  claim: SagaClaim,
): SagaDriver {
  const request = requestOfTask(definition);
  const known = stored.steps[TASK_STEP];
  const isNew = journal.run.fence === 1 && stored.startedMs === undefined && known?.begunMs === 0;
  const isPlain =
    definition.limit === undefined && stored.parent === undefined && claim.read === 0 && !claim.late;
  if (request === undefined || !isNew || !isPlain) return new FunctionRun(definition, journal, stored, claim);
  return new FirstAttempt(definition, journal, stored, claim, {
    op: 'run',
    name: TASK_STEP,
    attempt: 1,
    limits: request,
    known,
  });
}

/** It is `calling`, then perhaps `ending`. From either it can leave the task to a `FunctionRun`, which then gets all events. */
class FirstAttempt implements SagaDriver {
  readonly #definition: FunctionSaga;
  readonly #journal: Journal;
  readonly #stored: SagaRecord;
  readonly #claim: SagaClaim;
  readonly #call: StepAttempt & { readonly limits: Request };
  #state: 'calling' | 'ending' | FunctionRun = 'calling';
  #answer: Answer | undefined;

  constructor(
    definition: FunctionSaga,
    journal: Journal,
    stored: SagaRecord,
    claim: SagaClaim,
    call: StepAttempt & { readonly limits: Request },
  ) {
    this.#definition = definition;
    this.#journal = journal;
    this.#stored = stored;
    this.#claim = claim;
    this.#call = call;
  }

  start(): void {
    const { run } = this.#journal;
    this.#work().catch((error: unknown) => {
      run.report('load', error);
      run.lose();
    });
  }

  onMail(orders: readonly SagaOrder[]): void {
    if (typeof this.#state === 'object') this.#state.onMail(orders);
    // A new run reads all mail by itself.
    else if (this.#state === 'calling') this.#takeOver().start();
  }

  onLate(): void {
    if (this.#state === 'calling') this.#takeOver().start();
    if (typeof this.#state === 'object') this.#state.onLate();
  }

  onEnd(): void {
    if (typeof this.#state === 'object') this.#state.onEnd();
  }

  handOverRow(): StoreRow | undefined {
    return (typeof this.#state === 'object' ? this.#state : this.#takeOver()).handOverRow();
  }

  async #work(): Promise<void> {
    const [{ run }, call] = [this.#journal, this.#call];
    // The worker first takes up the rest of its claim.
    await Promise.resolve();
    const result = await callStep(run, call, call.limits, { isTask: true }).catch((error: unknown) =>
      resultOfError(run, call, error, call.limits.attempts > 1 && !this.#mustTurn(), false),
    );
    if (run.isStopped()) return;
    const answer = (this.#answer = { call, result, atMs: run.nowMs() });
    if (typeof this.#state === 'object') {
      this.#state.answered(answer);
      return;
    }
    if (result.outcome === 'succeeded' && this.#definition.hooks.completed === undefined) {
      // Only a cancellation that has overtaken the write makes it fail.
      if ((await this.#complete(result, answer.atMs)) !== 'hook-failed') return;
    }
    this.#takeOver().start();
  }

  #complete(
    result: Extract<StepResult, { outcome: 'succeeded' | 'skipped' }>,
    atMs: number,
  ): Promise<unknown> {
    this.#state = 'ending';
    const { output, types, stands } = result;
    const step = {
      kind: 'plain',
      ...afterRun({ state: 'running', begunMs: 0 }, result, atMs),
      stands,
      seq: 0,
    };
    const end = { status: 'completed', steps: { [TASK_STEP]: step }, startedMs: this.#claim.nowMs, read: 0 };
    const record = Object.assign({}, this.#stored, end, { result: { output, types } });
    return this.#journal.write(this.#journal.row('end', record, 0), record);
  }

  #mustTurn(): boolean {
    return (
      this.#journal.run.untilDeadlineMs() <= 0 ||
      this.#journal.mail.some(({ order }) => order?.type === 'cancel')
    );
  }

  #takeOver(): FunctionRun {
    const full = new FunctionRun(this.#definition, this.#journal, this.#stored, this.#claim, this.#call);
    if (this.#answer !== undefined) full.answered(this.#answer);
    return (this.#state = full);
  }
}
