/**
 * The first attempt at a new task, without a journal and without a replay of its function. If the attempt succeeds and nothing else
 * has happened, the task ends with the record that `FunctionRun` would write, for less than half of the processor time. At any other
 * event a `FunctionRun` takes over, with the attempt in flight.
 */
import { afterRun, type SagaRecord, type StepResult } from '../../core/saga.js';
import { sagaOutcomeOf } from '../../definition/outcome.js';
import type { FunctionSaga } from '../../function/contract.js';
import type { Request } from '../../function/requests.js';
import { requestOfTask, TASK_STEP } from '../../function/task.js';
import { joinPages, pageCount, Pager } from '../../stores/pages.js';
import type { StoreRow } from '../../stores/store.js';
import type { RunDriver } from '../host/run-host.js';
import type { FencedWriter } from '../run/fenced-writer.js';
import { Journal } from '../run/journal.js';
import type { Run } from '../run/run.js';
import { callStep, resultOfError, type StepAttempt } from '../run/step-attempts.js';
import type { Answer } from './arrivals.js';
import { FunctionRun } from './function-run.js';

type TaskAttempt = StepAttempt & { readonly limits: Request };

/** The driver of a function saga or a task. */
export function functionDriver(definition: FunctionSaga, run: Run, writer: FencedWriter): RunDriver {
  const { fence, mailCount, remainingMs, shape, record } = run.instance;
  const limits = requestOfTask(definition);
  const isUntouched = fence === 1 && mailCount === 0 && remainingMs > 0 && pageCount(record) === 0;
  if (limits !== undefined && isUntouched && definition.limit === undefined && shape === definition.shape) {
    const stored = joinPages(record) as SagaRecord;
    const known = stored.steps[TASK_STEP];
    const call = { op: 'run', name: TASK_STEP, attempt: 1, limits, known } as const;
    if (stored.startedMs === undefined && stored.parent === undefined && known?.begunMs === 0)
      return new FirstAttempt(definition, run, writer, stored, call);
  }
  return journalOf(definition, run, writer);
}

function journalOf(definition: FunctionSaga, run: Run, writer: FencedWriter): Journal {
  return new Journal(run, writer, definition, (...loaded) => new FunctionRun(definition, ...loaded));
}

/** It is `calling`, then perhaps `ending`. From either it can leave the task to a `FunctionRun`, whose journal then gets all events. */
class FirstAttempt implements RunDriver {
  readonly #definition: FunctionSaga;
  readonly #run: Run;
  readonly #writer: FencedWriter;
  readonly #stored: SagaRecord;
  readonly #call: TaskAttempt;
  readonly #startedMs: number;
  #state: 'calling' | 'ending' | { readonly journal: Journal; readonly full: FunctionRun } = 'calling';
  #answer: Answer | undefined;

  constructor(
    definition: FunctionSaga,
    run: Run,
    writer: FencedWriter,
    stored: SagaRecord,
    call: TaskAttempt,
  ) {
    this.#definition = definition;
    this.#run = run;
    this.#writer = writer;
    this.#stored = stored;
    this.#call = call;
    this.#startedMs = run.nowMs();
  }

  get mailCount(): number {
    return this.#journal?.mailCount ?? 0;
  }

  start(): void {
    this.#run.onDeadline(() => {
      if (this.#state === 'calling') this.#takeOver().start();
      this.#journal?.onLate();
    });
    this.#work().catch((error: unknown) => {
      this.#run.report('load', error);
      this.#run.lose();
    });
  }

  /** Mail that comes during the end is left out. If the end is refused, the next write returns it again. */
  receive(mail: string): void {
    if (this.#state === 'calling') this.#takeOver(mail).start();
    else this.#journal?.receive(mail);
  }

  lastMessage(): string {
    return this.#journal?.lastMessage() ?? '';
  }

  onEnd(): void {
    this.#journal?.onEnd();
  }

  handOverRow(): StoreRow | undefined {
    return (this.#journal ?? this.#takeOver()).handOverRow();
  }

  get #journal(): Journal | undefined {
    return typeof this.#state === 'object' ? this.#state.journal : undefined;
  }

  async #work(): Promise<void> {
    const [run, call] = [this.#run, this.#call];
    // The worker first takes up the rest of its claim.
    await Promise.resolve();
    const result = await callStep(run, call, call.limits, { isTask: true }).catch((error: unknown) =>
      resultOfError(run, call, error, call.limits.attempts > 1 && !this.#mustTurn(), false),
    );
    if (run.isStopped()) return;
    const answer = (this.#answer = { call, result, atMs: run.nowMs() });
    if (typeof this.#state === 'object') {
      this.#state.full.answered(answer);
      return;
    }
    if (result.outcome === 'succeeded' && this.#definition.hooks.completed === undefined) {
      if ((await run.writing(this.#complete(result, answer.atMs))) !== 'overtaken') return;
    }
    this.#takeOver().start();
  }

  /** Stores the end, unless a cancellation has overtaken the write. */
  async #complete(
    result: Extract<StepResult, { outcome: 'succeeded' | 'skipped' }>,
    atMs: number,
  ): Promise<'overtaken' | undefined> {
    this.#state = 'ending';
    const run = this.#run;
    const { id, fence, instance, host } = run;
    const { output, types, stands } = result;
    const step = {
      kind: 'plain',
      ...afterRun({ state: 'running', begunMs: 0 }, result, atMs),
      stands,
      seq: 0,
    };
    const end = { status: 'completed', steps: { [TASK_STEP]: step }, startedMs: this.#startedMs, read: 0 };
    const record = Object.assign({}, this.#stored, end, { result: { output, types } });
    const packed = new Pager(instance.record, this.#stored, host.store.maxPageCharacters).pack(record);
    const row: StoreRow = {
      id,
      fence,
      why: 'end',
      error: undefined,
      attempts: 1,
      delayMs: 0,
      mailCount: 0,
      ...packed,
    };
    run.endDeadline();
    run.point('ending');
    const saved = await this.#writer.save(row, undefined);
    if (run.isStopped() || saved === 'stopped') return undefined;
    if (saved === 'hook-failed') return 'overtaken';
    run.point('ended');
    run.end({ how: 'ended', outcome: () => sagaOutcomeOf(instance, record) });
    return undefined;
  }

  #mustTurn(): boolean {
    const mail = this.#journal?.mail ?? [];
    return this.#run.untilDeadlineMs() <= 0 || mail.some(({ order }) => order?.type === 'cancel');
  }

  #takeOver(mail = ''): FunctionRun {
    const journal = journalOf(this.#definition, this.#run, this.#writer);
    journal.receive(mail);
    const claim = { nowMs: this.#startedMs, late: false, orders: [], read: 0 };
    const full = new FunctionRun(this.#definition, journal, this.#stored, claim, this.#call);
    journal.adopt(this.#stored, full);
    if (this.#answer !== undefined) full.answered(this.#answer);
    this.#state = { journal, full };
    return full;
  }
}
