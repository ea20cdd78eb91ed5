import { describeError, numberOption, type Timer } from '@quorate/runtime';
import { UnstorableValueError } from '@quorate/runtime/internal';
import {
  advanceSaga,
  handOverSaga,
  isRepeated,
  isSagaOver,
  NEVER_MS,
  resumeSaga,
  type SagaCommand,
  type SagaEvent,
  type SagaMachine,
  type SagaOp,
  type SagaRecord,
  type SagaTransition,
  type StepResult,
} from '../core/saga.js';
import { BranchRefused, DefinitionMismatchError, SuspendedError } from '../errors.js';
import { messageOf, readMail, type StoredMessage } from '../stores/mail.js';
import { sagaOutcomeOf, stepValues } from '../definition/outcome.js';
import { Run, type RunEnd, type RunHost } from './run.js';
import { type AnySaga, isNeeded, type SagaStep, type Scope, scopeOutputs } from '../definition/saga.js';
import { type ClaimedInstance, type EndHook, MAX_MS, type StoreRow, UNSTORABLE } from '../stores/store.js';
import { inputOf, outputOf, storedOutput } from '../values.js';

/** A saga in the hands of one coordinator. It executes what the core commands: the only place where steps are invoked. */
export class SagaRun extends Run {
  readonly #definition: AnySaga;
  readonly #steps: ReadonlyMap<string, SagaStep>;
  readonly #mail: StoredMessage[];
  #machine: SagaMachine | undefined;
  #dueTimer: Timer | undefined;

  constructor(host: RunHost, instance: ClaimedInstance, definition: AnySaga, claimedAt: number) {
    super(host, instance, claimedAt);
    this.#definition = definition;
    this.#steps = new Map(definition.steps.map((step) => [step.name, step]));
    this.#mail = readMail(instance.mail);
  }

  override get mailCount(): number {
    return this.#mail.length;
  }

  override start(): void {
    this.point('claimed');
    const { name, version, shape, steps } = this.#definition;
    const { claims = 0, ...record } = this.instance.record as SagaRecord;
    if (this.instance.shape !== shape) {
      const error = new DefinitionMismatchError(this.id, name, version, this.instance.shape);
      this.report('load', error);
      this.instanceError = describeError(error);
      // Deaths that were not dealt with are left to the right definition.
      const unchanged = { ...record, claims: claims + 1 };
      this.writing = this.#write({
        type: 'store',
        why: 'retry',
        record: unchanged,
        untilMs: this.#retryAtMs(),
      });
      return;
    }
    const { remainingMs, attempts } = this.instance;
    if (record.status === 'running' && remainingMs > 0) {
      this.onDeadline(() => {
        this.#tell({ type: 'deadline' });
      });
    }
    const claim = {
      nowMs: this.nowMs(),
      deaths: attempts - 1 - claims,
      late: remainingMs <= 0,
      orders: this.#mail.slice(record.read ?? 0).flatMap((message) => message.order ?? []),
      read: this.#mail.length,
    };
    this.#apply(resumeSaga(steps, record, claim));
  }

  override receive(mail: string): void {
    // The answer to a renewal may be older than what a write has told since.
    const news = readMail(mail).slice(this.#mail.length);
    if (news.length === 0) return;
    this.#mail.push(...news);
    this.#tell({
      type: 'mail',
      orders: news.flatMap((message) => message.order ?? []),
      read: this.#mail.length,
    });
  }

  protected override end(end: RunEnd): void {
    this.#dueTimer?.cancel();
    super.end(end);
  }

  protected override handOverRow(): StoreRow | undefined {
    return this.#machine === undefined ? undefined : this.#row('retry', handOverSaga(this.#machine), 0);
  }

  #tell(event: SagaEvent): void {
    if (this.#machine !== undefined) this.#apply(advanceSaga(this.#machine, event, this.nowMs()));
  }

  #apply(transition: SagaTransition): void {
    if (this.isStopped()) return;
    this.#machine = transition.machine;
    for (const command of transition.commands) this.#execute(command);
  }

  #execute(command: SagaCommand): void {
    switch (command.type) {
      case 'invoke':
        for (const name of command.steps) {
          const step = this.#steps.get(name);
          if (step === undefined) continue;
          const known = this.#mail.length;
          void this.#invoke(command.op, step).then((result) => {
            // A step that waits has not seen the mail that came since it looked.
            if (result.outcome === 'later' && !this.isStopped() && this.#mail.length > known)
              this.#execute({ ...command, steps: [name] });
            else this.#tell({ type: 'returned', op: command.op, step: name, result });
          });
        }
        return;
      case 'interrupt':
        this.interrupt('turns back whatever this step does');
        return;
      case 'wait':
        this.#dueTimer?.cancel();
        this.#dueTimer = this.host.runtime.setTimer(command.untilMs - this.nowMs(), () => {
          this.#tell({ type: 'due' });
        });
        return;
      case 'store':
        this.writing = this.#write(command);
    }
  }

  async #invoke(op: SagaOp, step: SagaStep): Promise<StepResult> {
    const known = this.#machine?.record.steps[step.name];
    const attempt = (known?.attempts ?? 0) + (known?.handOvers ?? 0) + 1;
    try {
      return await this.attempt(op, step.name, step.timeoutMs, (signal) =>
        this.#call(op, step, attempt, signal),
      );
    } catch (error) {
      const refused = op === 'run' && (error instanceof BranchRefused || error instanceof SuspendedError);
      const { name: definition } = this.#definition;
      if (op === 'run' && error instanceof UnstorableValueError) {
        this.host.failures.unstorable(this.id, definition, step.name, error);
        return { outcome: 'unstorable', error: describeError(error) };
      }
      if (!refused && !this.isStopped()) {
        const repeated = this.#machine === undefined || isRepeated(this.#machine, op, step.name);
        this.host.failures.attempt(
          { id: this.id, definition, branch: step.name, op, attempt, error },
          repeated,
        );
      }
      const retryMs = this.retryMs(attempt, step.retry);
      return { outcome: refused ? 'refused' : 'failed', error: describeError(error), retryMs };
    }
  }

  // Async, so that what a step throws synchronously becomes a rejection.
  async #call(op: SagaOp, step: SagaStep, attempt: number, signal: AbortSignal): Promise<StepResult> {
    const record = this.#machine?.record ?? (this.instance.record as SagaRecord);
    const whole = (): Scope => this.#scope(record);
    if (op === 'run' && step.when !== undefined && !isNeeded(step.name, step.when(whole())))
      return { outcome: 'skipped' };
    const known = record.steps[step.name];
    const context = { gid: this.id, branch: step.name, attempt, signal };
    if (op === 'compensate') {
      if (typeof step.compensate !== 'function' || (known?.state !== 'done' && isNotNeeded(step, whole)))
        return { outcome: 'succeeded' };
      // Results of other steps could make the request larger than the participant takes, when it has taken the run.
      const scope = step.scopeOf(this.#scope(record, lineOf(step, this.#definition.steps)));
      await step.compensate({ ...context, ...scope, op, output: outputOf(known) });
      return { outcome: 'succeeded' };
    }
    const scope = step.scopeOf(whole());
    if (step.wait !== undefined) return this.#look(step.name, step.wait, scope);
    const answer = await step.run({ ...context, ...scope, op });
    return { outcome: 'succeeded', ...storedOutput(`the result of step ${step.name}`, answer) };
  }

  /** New copies of the input and of the results: of all steps, or `only` of these. */
  #scope(record: SagaRecord, only?: ReadonlySet<string>): Scope {
    const outputs = stepValues(record, (known, name) =>
      only?.has(name) === false ? undefined : outputOf(known),
    );
    return { input: inputOf(this.instance), outputs: scopeOutputs(outputs) };
  }

  /** Whether a wait is over. */
  #look(name: string, wait: NonNullable<SagaStep['wait']>, scope: Scope): StepResult {
    const nowMs = this.nowMs();
    const { untilMs } = this.#machine?.record.steps[name] ?? {};
    if (wait.for === 'delay') {
      const end = untilMs ?? nowMs + numberOption(`${name}.delayMs`, wait.delayMs(scope), { max: MAX_MS });
      return end <= nowMs ? { outcome: 'succeeded' } : { outcome: 'later', untilMs: end };
    }
    for (const message of this.#mail) {
      if (message.signal?.name !== name) continue;
      try {
        const payload = messageOf(message).signal?.payload;
        const parsed = wait.parse?.(payload);
        // A `parse` that only asserts returns nothing.
        const output = parsed === undefined ? payload : parsed;
        return { outcome: 'succeeded', ...storedOutput(`the result of ${name}.parse`, output) };
      } catch (error) {
        this.report('signal', error);
      }
    }
    const end = untilMs ?? (wait.timeoutMs === undefined ? NEVER_MS : nowMs + wait.timeoutMs);
    if (end > nowMs) return { outcome: 'later', untilMs: end };
    return {
      outcome: 'refused',
      error: `no signal came within ${String(wait.timeoutMs)} ms`,
      retryMs: 60_000,
    };
  }

  async #write({ why, record, untilMs = 0 }: Extract<SagaCommand, { type: 'store' }>): Promise<void> {
    if (why === 'end') this.endDeadline();
    const row = this.#row(why, record, untilMs);
    this.point(why === 'decision' ? 'deciding' : why === 'retry' ? 'pausing' : 'ending');
    const result = await this.save(row, why === 'end' ? this.#hook(record) : undefined);
    if (this.isStopped() || result === 'stopped') return;
    if (result === 'hook-failed') {
      this.#tell({ type: 'end-failed', untilMs: this.#retryAtMs() });
      return;
    }
    switch (why) {
      case 'decision': {
        this.point('decided');
        // The mail comes first: the saga may pause next, and its row then says that all mail is known.
        if (result.mail !== undefined) this.receive(result.mail);
        this.#tell({ type: 'stored' });
        return;
      }
      case 'retry':
        this.point('paused');
        this.#reportStuck(record);
        this.end({ how: 'paused', delayMs: result.mail === undefined ? row.delayMs : 0 });
        return;
      case 'end':
        this.point('ended');
        this.end({ how: 'ended', outcome: () => sagaOutcomeOf(this.instance, record) });
    }
  }

  #row(why: StoreRow['why'], record: SagaRecord, untilMs: number): StoreRow {
    const common = {
      id: this.id,
      fence: this.fence,
      why,
      error: this.instanceError ?? unstorableIn(record),
      mailCount: this.#mail.length,
    };
    if (why !== 'retry')
      return { ...common, record, attempts: 1, delayMs: why === 'end' ? 0 : this.host.leaseMs };
    const { attempts } = this.instance;
    // Sagas that wait are as good as new; those that failed let others go first while places are scarce.
    const failures = Math.max(0, ...Object.values(record.steps).map((step) => step.attempts ?? 0));
    const claims = this.instanceError === undefined ? failures : (record.claims ?? attempts);
    // A deadline that had passed at the claim was dealt with: after the pivot the saga goes on.
    const dueMs =
      record.status === 'running' && this.instance.remainingMs > 0
        ? Math.min(untilMs, this.nowMs() + this.untilDeadlineMs())
        : untilMs;
    const paused: SagaRecord = { ...record, claims };
    return {
      ...common,
      record: paused,
      attempts: this.instanceError === undefined ? claims : attempts,
      delayMs: Math.max(0, dueMs - this.nowMs()),
    };
  }

  /** The next attempt at what concerns the saga as a whole. */
  #retryAtMs(): number {
    return this.nowMs() + this.retryMs(this.instance.attempts, { minMs: 100, maxMs: 60_000 });
  }

  #hook(record: SagaRecord): EndHook | undefined {
    const hook = this.#definition.hooks[record.status === 'completed' ? 'completed' : 'compensated'];
    return hook === undefined ? undefined : (tx) => hook(tx, sagaOutcomeOf(this.instance, record));
  }

  #reportStuck(record: SagaRecord): void {
    const attempts = Math.max(0, ...Object.values(record.steps).map((step) => step.attempts ?? 0));
    const status = unstorableIn(record) === undefined ? record.status : 'stuck';
    if (isSagaOver(status) || (attempts < this.host.stuckAfter && status !== 'stuck')) return;
    const errors = stepValues(record, (step) => step.compensationError ?? step.error);
    if (this.instanceError !== undefined) errors[''] = this.instanceError;
    const { name: definition } = this.#definition;
    this.host.failures.stuck({ id: this.id, definition, status, attempts, errors });
  }
}

/** The error of a saga that is stuck because a result cannot be stored. */
function unstorableIn(record: SagaRecord): string | undefined {
  const [name] = Object.entries(record.steps).find(([, step]) => step.unstorable === true) ?? [];
  if (name === undefined) return undefined;
  return `${UNSTORABLE}: the step ${name} may have had its effect, and is not repeated; skip it to go on without its result, retry it, or cancel the saga`;
}

/** The names of a step and of all that it comes after. */
function lineOf(step: SagaStep, steps: readonly SagaStep[]): Set<string> {
  const line = new Set([step.name]);
  for (const { name, after } of steps.toReversed())
    if (line.has(name)) for (const one of after) line.add(one);
  return line;
}

/**
 * Whether its condition kept a step from running, although its outcome counts as unknown because a process died at it. Only
 * `false` is proof: an earlier release ran the step for any other answer.
 */
function isNotNeeded(step: SagaStep, saga: () => Scope): boolean {
  try {
    return step.when?.(saga()) === false;
  } catch {
    // Compensating is safe in any case, and a broken condition must not wedge the saga.
    return false;
  }
}
