/** The client of a task. It puts the task's saga into the words of a job queue. */
import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { Coordinator } from '../coordinator/contract.js';
import { internalsOf } from '../coordinator/client/internals.js';
import type { SagaRecord } from '../core/saga.js';
import { erasedError, TccSagaError } from '../errors.js';
import { type Task, TASK_STEP, type TaskDeclaration } from '../function/task.js';
import { taskStatusOf, whyFailed } from '../operations/task-status.js';
import { labelsOption } from '../stores/labels.js';
import { shownError, type StoredInstance } from '../stores/store.js';
import { inputOf, outputOf } from '../values.js';
import type { ListedTask, TaskClient } from './contract.js';
import { checkDefinition, snapshots } from './snapshots.js';

/**
 * Begins, reads and steers the tasks of a definition. The coordinator need not be started. With a declaration of
 * {@link declareTask}, it need not hold the task either.
 */
export function taskClient<Input, Result, Progress, Tx>(
  coordinator: Coordinator<Tx>,
  task: Task<Input, Result, Progress> | TaskDeclaration<Input, Result, Progress>,
): TaskClient<Input, Result, Progress, Tx> {
  const { observers, taskQueues: queues } = internalsOf(coordinator);
  if ((task as Partial<Task> | undefined)?.isTask !== true)
    throw new InvalidOptionError('task', task, 'made by defineTask() or declareTask()');
  const { name } = task;

  async function describe(found: StoredInstance): Promise<Pick<ListedTask, 'status' | 'result' | 'error'>> {
    const { reason, result } = found.record as SagaRecord;
    const status = taskStatusOf(found);
    const step =
      status === 'completed' || reason === 'cancelled'
        ? undefined
        : (await observers.stepsOf(found))[TASK_STEP];
    return {
      status,
      result: outputOf(result),
      error: whyFailed(reason, step?.error ?? shownError(found.error)),
    };
  }

  const client: TaskClient = {
    ...snapshots(observers, name, async (found, progress) => {
      const { status, ...end } = await describe(found);
      return { status, progress: progress[TASK_STEP], ...end };
    }),
    begin: (options) => queues.begin(task, options),
    beginMany: (tasks, options) => queues.beginMany(task, tasks, options),
    remove: (id, options) => queues.remove(name, id, options),
    clear: (options) => queues.clear(name, options),
    retry: (id, options) => queues.retry(name, id, options),
    pause: (options) => queues.setPaused(name, true, options),
    resume: (options) => queues.setPaused(name, false, options),
    isPaused: () => queues.isPaused(name),
    async list(filter = {}) {
      const {
        status,
        labels,
        limit = 100,
      } = optionNames('filter', filter, { status: true, labels: true, limit: true });
      const chosen = { definition: name, labels: labelsOption(labels) ?? {} };
      const listed: ListedTask[] = [];
      for (const found of await queues.list(
        { ...chosen, limit: integerOption('limit', limit, { min: 1, max: 100_000 }) },
        status,
      ))
        listed.push({
          id: found.id,
          input: inputOf(found),
          createdAt: new Date(found.createdMs),
          ...(await describe(found)),
        });
      return listed;
    },
    async result(id, options) {
      const { status, reason, result, errors, erased } = await coordinator
        .handle(task as Task, id)
        .wait(options);
      if (erased) throw erasedError(id);
      if (status === 'completed') return result;
      if (reason === 'cancelled')
        throw new TccSagaError('TASK_CANCELLED', `task ${describeValue(id)} was cancelled`);
      const why = whyFailed(reason, errors[TASK_STEP] ?? errors['']);
      throw new TccSagaError('TASK_FAILED', `task ${describeValue(id)} failed: ${String(why)}`);
    },
    async cancel(id, options = {}) {
      await observers.post(id, { order: { type: 'cancel' } }, options, (found) =>
        checkDefinition(id, name, found),
      );
    },
  };
  return client as TaskClient<Input, Result, Progress, Tx>;
}
