// @tier slow
import { runSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { checkLocks } from './check-locks.js';
import { lockScenario } from './raft-locks.scenario.js';

const COUNTS: Readonly<Record<string, number>> = {
  'locks-raft-3': 350,
  'locks-raft-5': 60,
  'locks-raft-order': 100,
};

describe('locks on raft under faults', () => {
  it.each(Object.entries(COUNTS))('%s', (name, count) => checkLocks(name, count));

  // Scenarios that cannot see a fault prove nothing.
  it('a node whose clock counts leases too fast is found', async () => {
    const scenario = lockScenario({
      name: 'locks-fast-observer',
      nodes: 3,
      network: 'stream',
      planted: {
        driftRatio: 0.01,
        observer: (runtime) => ({
          now: () => runtime.now(),
          monotonic: () => runtime.monotonic() * 3,
          random: () => runtime.random(),
          randomBytes: (size) => runtime.randomBytes(size),
          setTimer: (delayMs, run, options) => runtime.setTimer(delayMs / 3, run, options),
        }),
      },
    });
    const reports = await runSeeds(scenario, { from: 1, count: 50 });
    expect(String(reports.at(-1)?.failure)).toMatch(/mutual exclusion/);
  });
});
