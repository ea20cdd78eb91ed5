/** Renews the leases of all runs of a worker with one request. The answer also brings their new mail. */
import { type Loop, renewalSchedule, startLoop } from '@quorate/runtime/internal';
import type { Run } from '../run/run.js';
import type { RunHost } from '../host/run-host.js';

/** Starts the loop that renews the leases of `runs` after each third of a lease. */
export function startRenewals(host: RunHost, runs: ReadonlyMap<string, Run>): Loop {
  const { runtime, leaseMs, failures, pauses } = host;
  pauses.expectRenewal(runtime.monotonic() + leaseMs / 3);
  return startLoop({
    ...renewalSchedule(leaseMs),
    runtime,
    what: 'renewing the leases of sagas',
    // Each run watches its own lease, and stops when it runs out.
    report: (error) => {
      failures.error('renew', error);
    },
    turn: async () => {
      const dueAt = runtime.monotonic() + leaseMs / 3;
      pauses.expectRenewal(Infinity);
      await renew(
        host,
        [...runs.values()].filter((run) => run.needsRenewal),
      );
      pauses.expectRenewal(Math.max(dueAt, runtime.monotonic()));
      return dueAt - runtime.monotonic();
    },
  });
}

/** Renews these leases now, and stops the runs that have lost theirs. */
export async function renew({ runtime, store, leaseMs }: RunHost, held: readonly Run[]): Promise<void> {
  if (held.length === 0) return;
  const sentAt = runtime.monotonic();
  const runs = new Map(held.map((run) => [run.id, run]));
  for (const { id, renewed, lost, mail } of await store.renew(held, leaseMs)) {
    const run = runs.get(id);
    if (renewed) run?.renewed(sentAt);
    if (mail !== undefined && run?.renewable === true) run.driver.receive(mail);
    // A run that ended meanwhile did not lose its lease.
    else if (lost && run?.renewable === true) void run.writer.refused();
  }
}
