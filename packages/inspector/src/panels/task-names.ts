// Tells the definitions of tasks from those of sagas, which share their table.
import type { QueueStatus } from '@quorate/runtime';
import { type Coordinator, type StatusCount, surveySagas } from '@quorate/tcc-saga';
import { withoutValues } from '@quorate/tcc-saga/internal';

/** For each coordinator, whether a definition is that of a task. The panels of sagas and of tasks must agree on it. */
const kindsOf = new WeakMap<object, Map<string, boolean>>();

/** The names of all tasks that were seen so far, sorted. A definition that no queue explains is looked up once. */
export async function taskNames(
  coordinator: Pick<Coordinator, 'list'>,
  counts: readonly StatusCount[],
  queues: readonly QueueStatus[] = [],
): Promise<string[]> {
  const kinds = kindsOf.getOrInsertComputed(coordinator, () => new Map());
  for (const { name, kind } of queues) kinds.set(name, kind === 'task');
  for (const { definition } of counts) {
    if (kinds.has(definition)) continue;
    const [survey, filter] = [surveySagas(coordinator), withoutValues({ definition })];
    const one = (await survey.unfinished(filter, 1))[0] ?? (await survey.ended(filter, 1)).instances[0];
    if (one !== undefined) kinds.set(definition, one.taskStatus !== undefined);
  }
  return [...kinds].flatMap(([name, isTask]) => (isTask ? [name] : [])).sort();
}
