/** The client of a task. It puts the task's saga into the words of a job queue. */
import { InvalidOptionError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { Coordinator } from '../coordinator/contract.js';
import type { SagaRecord } from '../core/saga.js';
import { TccSagaError } from '../errors.js';
import { type Task, TASK_STEP } from '../function/task.js';
import { shownError, shownStatus, type StoredInstance } from '../stores/store.js';
import { outputOf } from '../values.js';
import type { TaskClient, TaskSnapshot } from './contract.js';
import { checkDefinition, isHeld, observersOf, snapshots } from './snapshots.js';

const TOO_LATE = 'its deadlineMs has passed';

/** Begins, reads, watches and cancels the tasks of a definition. The coordinator need not be started. */
export function taskClient<Input, Result, Progress, Tx>(
  coordinator: Coordinator<Tx>,
  task: Task<Input, Result, Progress>,
): TaskClient<Input, Result, Progress, Tx> {
  const observers = observersOf(coordinator);
  if ((task as Partial<Task> | undefined)?.isTask !== true)
    throw new InvalidOptionError('task', task, 'made by defineTask()');
  return {
    ...snapshots(observers, task.name, async (found, progress) => {
      const { reason, result } = found.record as SagaRecord;
      const status = statusOf(found);
      const step =
        status === 'completed' || reason === 'cancelled'
          ? undefined
          : (await observers.stepsOf(found))[TASK_STEP];
      return {
        status,
        progress: progress[TASK_STEP] as Progress | undefined,
        result: outputOf(result) as Result | undefined,
        error: reason === 'deadline' ? TOO_LATE : (step?.error ?? shownError(found.error)),
      };
    }),
    begin: (options) => coordinator.begin<Task>(task, options),
    async result(id, options) {
      const { status, reason, result, errors } = await coordinator.handle<Task>(task, id).wait(options);
      if (status === 'completed') return result as Result;
      if (reason === 'cancelled')
        throw new TccSagaError('TASK_CANCELLED', `task ${describeValue(id)} was cancelled`);
      const why = reason === 'deadline' ? TOO_LATE : (errors[TASK_STEP] ?? errors['']);
      throw new TccSagaError('TASK_FAILED', `task ${describeValue(id)} failed: ${String(why)}`);
    },
    async cancel(id, options = {}) {
      await observers.post(id, { order: { type: 'cancel' } }, options, (found) =>
        checkDefinition(id, task.name, found),
      );
    },
  };
}

function statusOf(found: StoredInstance): TaskSnapshot['status'] {
  const status = shownStatus(found.record.status, found.error);
  if (status === 'completed' || status === 'stuck') return status;
  if (status === 'compensated') return found.record.reason === 'cancelled' ? 'cancelled' : 'failed';
  return isHeld(found) && found.queued !== true ? 'running' : 'waiting';
}
