import { systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { PartitionShare } from '../src/groups/partition-share.js';

/** A member that holds `held` messages of partition 1 when a second member joins, whose due that partition is. */
function leaving(held: number): (afterMs: number) => Promise<boolean> {
  let nowMs = 0;
  const share = new PartitionShare({ maxInFlight: 100 }, { ...systemRuntime, monotonic: () => nowMs });
  share.confirm(share.plan(0, 1, new Set()));
  for (let n = 0; n < held; n++) share.hold(1, `key ${n}`);
  share.confirm(share.plan(0, 2, new Set()));
  return (afterMs) => {
    nowMs = afterMs;
    return share.fetch((partitions) => Promise.resolve(partitions.includes(1)));
  };
}

it('a partition that is to move waits only a second for a long handler, and then its other keys go on', async () => {
  const takesMessages = leaving(1);
  expect([await takesMessages(900), await takesMessages(1_100)]).toEqual([false, true]);
});

it('a partition with a backlog stays closed until it has drained, so that a new member gets work', async () => {
  const takesMessages = leaving(80);
  expect([await takesMessages(29_000), await takesMessages(31_000)]).toEqual([false, true]);
});
