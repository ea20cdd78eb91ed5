import { testSeeds } from '@quorate/simulator';
import { createZab } from '@quorate/zab-core';
import { describe, expect, it } from 'vitest';
import { zabCluster } from './cluster.js';

const { from: FROM, count: SEEDS } = testSeeds(50);

/** Seeds beyond the first ones that found a mistake. */
const PINNED: Readonly<Record<string, readonly number[]>> = {
  // The only node with a change of members was left out by the next one, and did not stand for election.
  '5 true': [383],
};

describe('the invariants of the published specification hold after every step', () => {
  it.each([
    [3, false],
    [5, false],
    [5, true],
    [7, true],
  ])('%i nodes, membership changes %s', (size, changing) => {
    const totals = { crashes: 0, elections: 0, snapshots: 0, reads: 0, proposals: 0, restored: 0 };
    const seeds = Array.from({ length: SEEDS }, (_, at) => FROM + at);
    for (const seed of [...seeds, ...(PINNED[`${String(size)} ${String(changing)}`] ?? [])]) {
      const cluster = zabCluster({ seed, size, changing, create: createZab });
      try {
        cluster.run(400);
      } catch (cause) {
        throw new Error(`seed ${String(seed)}, ${String(size)} nodes, membership ${String(changing)}`, {
          cause,
        });
      }
      for (const key of Object.keys(totals) as (keyof typeof totals)[]) totals[key] += cluster.counts[key];
    }
    console.log(`${String(SEEDS)} seeds: ${JSON.stringify(totals)}`);
    expect(totals.crashes).toBeGreaterThan(0);
  });
});

it('a node whose wrong weights make it a quorum alone decides nothing, and joins once they are corrected', () => {
  let joined = 0;
  for (let seed = FROM; seed < FROM + SEEDS; seed++) {
    let starts = 0;
    const cluster = zabCluster({
      seed,
      size: 3,
      changing: false,
      create(options) {
        // With every other seed, the weights are right from the second start on.
        const isWrong = options.id === 'n3' && (starts++ === 0 || seed % 2 === 1);
        return createZab(isWrong ? { ...options, weights: { n3: 9 } } : options);
      },
    });
    try {
      cluster.run(400);
    } catch (cause) {
      throw new Error(`seed ${String(seed)}`, { cause });
    }
    if ((cluster.nodes.get('n3')?.core.status().commit ?? 0) > 0) joined++;
  }
  if (SEEDS >= 50) expect(joined).toBeGreaterThan(0);
});
