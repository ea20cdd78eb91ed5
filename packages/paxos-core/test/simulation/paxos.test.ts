import { createPaxos } from '@quorate/paxos-core';
import { testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { runPaxos } from './cluster.js';
import { CHANGES } from './planted-faults.js';

const SEEDS = 50;

/** Seeds that found a fault. */
const PINNED = [
  // Each repeated answer to a candidate that copies a log made it ask again, until nothing else was sent.
  { seed: 1_009, size: 3 },
  // A candidate got stuck if it already had the next entry of the log that it copied.
  { seed: 321, size: 3 },
  // Voters timed out on a candidate that copied a long log, so no candidate ever finished.
  { seed: 21, size: 5, changing: true, faults: CHANGES },
  // A leader removed itself, and its messages about that were lost: its successors never learned that they could lead.
  { seed: 134, size: 5, changing: true, faults: CHANGES },
] as const;

describe('paxos under faults', () => {
  it.each([
    [3, false],
    [5, false],
    [5, true],
    [7, true],
  ])('%i nodes, membership changes %s', (size, changing) => {
    const { from, count } = testSeeds(SEEDS);
    const totals: Record<string, number> = {};
    for (let seed = from; seed < from + count; seed++) {
      try {
        const counts = runPaxos({ seed, size, changing, create: createPaxos });
        for (const [name, value] of Object.entries(counts)) totals[name] = (totals[name] ?? 0) + value;
      } catch (cause) {
        throw new Error(`seed ${String(seed)}, ${String(size)} nodes, changing ${String(changing)}`, {
          cause,
        });
      }
    }
    console.log(JSON.stringify(totals));
    expect(totals['crashes']).toBeGreaterThan(0);
  });

  it.each(PINNED)('seed $seed, $size nodes', (run) => {
    expect(runPaxos({ ...run, create: createPaxos }).elections).toBeGreaterThan(0);
  });
});
