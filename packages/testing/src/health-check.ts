// The check of health that generators share. Their ledgers say what is overdue, and this file knows nothing of the tables.
import assert from 'node:assert/strict';

interface Process {
  health(): { readonly status: string; readonly lastError?: Error | undefined };
  queues(): Promise<readonly { readonly name: string; readonly status: string }[]>;
}

/** Work that has not moved for this long must show: the manual's minute, and the pauses between readings. */
export const SHOWS_WITHIN_MS = 120_000;

/** Throws unless each overdue queue is named by some process that is not `working`. */
export async function assertNamed(processes: readonly Process[], overdue: Iterable<string>): Promise<void> {
  const named = new Set<string>();
  for (const one of processes.filter((part) => part.health().status !== 'working'))
    for (const { name, status } of await one.queues()) if (status === 'degraded') named.add(name);
  for (const name of overdue) assert.ok(named.has(name), `${name} has overdue work, and no process says so`);
}

/** Throws unless all processes are `working`. */
export function assertWorking(processes: readonly Pick<Process, 'health'>[]): void {
  for (const { status, lastError } of processes.map((one) => one.health()))
    assert.equal(status, 'working', `all is done, and a process is ${status}: ${String(lastError)}`);
}
