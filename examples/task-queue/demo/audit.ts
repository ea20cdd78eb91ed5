import type { TaskStore } from '../src/store.ts';

/** Finds faults: every task must be done once, in order, under fences that rise where there are any. */
export async function audit(store: TaskStore): Promise<string[]> {
  const faults: string[] = [];
  const { done } = await store.row.read(undefined);
  if (done !== store.done.length)
    faults.push(`the row says ${String(done)} tasks, and ${String(store.done.length)} were written`);
  if (store.done.length !== store.tasks)
    faults.push(`${String(store.done.length)} of ${String(store.tasks)} tasks were done`);
  let last = 0;
  for (const [at, { task, fence, worker }] of store.done.entries()) {
    if (task !== at + 1) faults.push(`${worker} did task ${String(task)} as number ${String(at + 1)}`);
    if (!store.row.fenced) continue;
    if (fence === undefined || fence <= last)
      faults.push(`task ${String(task)} was done under fence ${String(fence)} after ${String(last)}`);
    last = fence ?? last;
  }
  return faults;
}
