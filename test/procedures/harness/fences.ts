// The oracle for locks: a resource that records who works on it, and with which fence.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';

export function guardedResource() {
  const fences: number[] = [];
  let [inside, overlaps] = [0, 0];
  return {
    /** Works under the lock `account`. */
    use: (locks: any): Promise<void> =>
      locks.using('account', async (_: AbortSignal, lease: { fence: number }) => {
        if (locks.capabilities.fencing !== 'none') fences.push(lease.fence);
        if (++inside > 1) overlaps++;
        await sleep(2);
        inside--;
      }),

    /** Demands that no two holders overlapped, and that each had a higher fence than all before it. */
    expectClean(): void {
      const stale = fences.filter((fence, at) => fence <= Math.max(...fences.slice(0, at)));
      expect({ overlaps, stale }).toEqual({ overlaps: 0, stale: [] });
    },
  };
}
