// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { detection, faults, periods, quiet, seen } from './gossip.js';

describe('gossip between eight nodes', () => {
  it('finds every member again after partitions, crashes and pauses, and delivers broadcasts in order', async () => {
    await checkSeeds(faults, testSeeds(40));
    // A value of one life had the version of another one, and the members never noticed.
    await checkSeeds(faults, { from: 18, count: 1 });
    expect(seen.broadcasts).toBeGreaterThan(10_000);
  });

  it('drops the dead in time, and takes back a member that answers, with loss and a slow node', async () => {
    await checkSeeds(detection, testSeeds(40));
    // The slow node takes a living one for dead.
    await checkSeeds(detection, { from: 287, count: 1 });
    expect(periods.mistake.length).toBeLessThan(1 + periods.detection.length / 20);
    for (const [what, all] of Object.entries(periods)) {
      all.sort((a, b) => a - b);
      console.log(
        `${what}, ${String(all.length)} times: ${String(all[all.length >> 1])} periods in the median, ${String(all.at(-1))} at most`,
      );
    }
  });

  it('declares no living member dead while every twentieth packet is lost', async () => {
    await checkSeeds(quiet, testSeeds(10));
  });
});
