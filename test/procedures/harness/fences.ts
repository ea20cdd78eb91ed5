// The oracle for locks: a resource that records who works on it, and with which fence.
import type { Locks } from '@quorate/distributed-lock';
import { sleep, systemRuntime } from '@quorate/runtime';
import { expect } from 'vitest';

export function guardedResource() {
  const fences: number[] = [];
  let [inside, overlaps] = [0, 0];
  return {
    /** Works under the lock `account`. */
    use: (locks: Locks): Promise<void> =>
      locks.using('account', async (_, lease) => {
        if (locks.capabilities.fencing !== 'none') fences.push(lease.fence);
        if (++inside > 1) overlaps++;
        await sleep(systemRuntime, 2);
        inside--;
      }),

    /** Demands that no two holders overlapped, and that each had a higher fence than all before it. */
    expectClean(): void {
      const stale = fences.filter((fence, at) => fence <= Math.max(...fences.slice(0, at)));
      expect({ overlaps, stale }).toEqual({ overlaps: 0, stale: [] });
    },
  };
}
