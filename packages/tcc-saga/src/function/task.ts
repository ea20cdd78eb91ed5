/** A task: a function saga of one step. */
import { functionOption, optionNames } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import { setProgress } from '../definition/progress.js';
import { type StepContext, stepLimits } from '../definition/step.js';
import type { FunctionSaga, FunctionSagaOptions, FunctionStepOptions } from './contract.js';
import { defineSaga } from './define.js';
import { STANDS } from './step-context.js';

/** The name of a task's step. */
export const TASK_STEP = 'run';

const DAY_MS = 86_400_000;

/** The second argument of a task's function. Like the context of a step, it is a call for `barrier`. */
export interface TaskContext<Progress = unknown> extends StepContext<
  unknown,
  Readonly<Record<string, unknown>>,
  'run'
> {
  /** The id of the task. */
  readonly id: string;
  /** Publishes how far the task has come, in at most 4 KiB of JSON, and restarts its `timeoutMs`. See {@link setProgress}. */
  readonly setProgress: (progress: Progress) => void;
}

/** Options of {@link defineTask}. `onCompensated` runs for a task that has failed or was cancelled. */
export interface TaskOptions<Input, Result, Tx = SqlTransaction>
  extends
    FunctionSagaOptions<Input, Result, Tx>,
    Pick<FunctionStepOptions<Input, Result>, 'retry' | 'rateLimit'> {
  /**
   * The longest time of one attempt, or since its last progress, in milliseconds. The death of a process is noticed without it.
   * @defaultValue a day
   */
  readonly timeoutMs?: number;
}

/** A background job with an id, progress and a result. Made by {@link defineTask}. */
export interface Task<Input = unknown, Result = unknown, Progress = unknown> extends FunctionSaga<
  Input,
  Result
> {
  /** Tells it from other sagas. */
  readonly isTask: true;
  /** Carries the type of its progress; never set. */
  readonly progressType?: Progress;
}

/**
 * Defines a background job. List it among a coordinator's definitions, and use it through {@link taskClient}. `run` is an ordinary
 * function. It is called again after an error or the death of its process, so it must tolerate repeats.
 * @throws InvalidOptionError naming the option that cannot be honoured
 */
export function defineTask<Input = unknown, Result = unknown, Progress = unknown, Tx = SqlTransaction>(
  name: string,
  run: (input: Input, context: TaskContext<Progress>) => Result | Promise<Result>,
  options: TaskOptions<NoInfer<Input>, NoInfer<Result>, Tx> = {},
): Task<Input, Result, Progress> {
  functionOption('run', run);
  const {
    timeoutMs = DAY_MS,
    retry,
    rateLimit,
    ...ofSaga
  } = optionNames('options', options as TaskOptions<unknown, unknown>, {
    version: true,
    deadlineMs: true,
    localConcurrency: true,
    limit: true,
    onCompleted: true,
    onCompensated: true,
    timeoutMs: true,
    retry: true,
    rateLimit: true,
  });
  const step: FunctionStepOptions<unknown, unknown> = {
    timeoutMs,
    ...(retry !== undefined && { retry }),
    ...(rateLimit !== undefined && { rateLimit }),
    async run(context) {
      const taken: { signal?: AbortSignal } = {};
      const result = await run(context.input as Input, {
        ...context,
        id: context.gid,
        setProgress: (value) => setProgress(context, value),
        get signal() {
          return (taken.signal = context.signal);
        },
      });
      // A function that was asked to stop may have returned early. Any other has done its work.
      if (taken.signal?.aborted !== true) Object.assign(context, { [STANDS]: true });
      return result;
    },
  };
  // A wrong option is refused now, and does not leave each task stuck.
  stepLimits(name, step);
  const definition = defineSaga(name, (s) => s.step(TASK_STEP, step), ofSaga);
  return Object.freeze({ ...definition, isTask: true }) as Task<Input, Result, Progress>;
}
