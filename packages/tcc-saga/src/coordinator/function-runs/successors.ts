/** The sagas that a function saga begins: its children, and its next run. */
import * as core from '../../core/function.js';
import type { BeginRow } from '../../stores/store.js';
import { rowOfHeld, type Wanted } from './child-steps.js';
import { derivedId, type Origin, publishBegun } from '../rows/first-row.js';
import type { FunctionMachine } from './function-machine.js';
import type { Run } from '../run/run.js';
import type { FunctionWriter } from './function-writer.js';

/** Children begin in the fenced write that records them, so a coordinator that was replaced begins none. */
export async function beginChildren(run: Run, saga: FunctionMachine, writer: FunctionWriter): Promise<void> {
  const { store, notifications } = run.host;
  const rows = new Map<string, BeginRow>();
  for (const [name, step] of core.openChildren(saga)) {
    const { child } = saga.asked(name).request;
    if (step.child !== undefined || child === undefined || (step.dueMs ?? 0) > run.nowMs()) continue;
    const what = step.failedChild === undefined ? `child ${name}` : `child after ${step.failedChild}`;
    const row = await rowOfSuccessor(run, saga, what, child.definition, {
      input: child.input,
      parent: run.id,
    });
    if (row === undefined) return;
    rows.set(name, row);
  }
  if (rows.size === 0 || run.isStopped()) return;
  const committed = writer.commitWith([...rows.keys()], undefined, async (tx) => {
    for (const row of rows.values()) await store.beginIn(tx, row);
    return () => {
      for (const [name, row] of rows) saga.childBegan(name, row.id);
    };
  });
  void run.writing(committed.catch(() => undefined));
  await committed;
  for (const row of rows.values()) announce(run, row);
  notifications.due();
  // One that has lost its race already is cancelled now.
  saga.pollUnwantedChildren();
}

/** The row of a child or of the next run; undefined if there is a problem with it. */
export async function rowOfSuccessor(
  run: Run,
  saga: FunctionMachine,
  what: string,
  wanted: Wanted,
  facts: Origin,
): Promise<BeginRow | undefined> {
  const id = derivedId(`${what} of ${run.id} ${String(saga.seed)}`);
  const { headers, labels } = run.instance.record;
  return rowOfHeld(run.host, wanted, { id, headers, labels, ...facts }).catch((error: unknown) => {
    saga.noteProblem(error);
    return undefined;
  });
}

/** Tells the coordinator of a saga that this run has begun. */
export function announce(run: Run, row: BeginRow): void {
  if (!run.isStopped()) publishBegun(run.host.owner, row);
  run.host.wake();
}
