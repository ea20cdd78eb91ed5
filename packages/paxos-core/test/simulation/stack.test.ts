// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { scenarios } from './stack.scenario.js';

const SEEDS = 25;
const LONG_SEEDS = 8;
/** Seeds that found a fault. */
const PINNED: Readonly<Record<string, readonly number[]>> = {
  // A snapshot had brought a learner past the place where its leader began, so it took that leader for a former one.
  // A voter of former members had made the ballot of the leader too, and those that promised it to that node never
  // answered the leader (705).
  // A node learned decisions from a neighbour, and then let a former leader continue its log (7760).
  'paxos-5-membership': [705, 5_015, 7_760],
  // A node stayed degraded for a failed transfer of a snapshot that another node had sent since.
  'paxos-history': [11],
};

/** Runs the same seeds every time; `npm run simulate -- --scenario paxos-3 --seeds 10000` runs more. */
describe('the whole stack with paxos under faults', () => {
  it.each(scenarios.map((scenario) => [scenario.name, scenario] as const))('%s', async (name, scenario) => {
    const reports = await checkSeeds(
      scenario,
      testSeeds(/elections|history|operator/.test(name) ? LONG_SEEDS : SEEDS),
    );
    for (const from of PINNED[name] ?? []) reports.push(...(await checkSeeds(scenario, { from, count: 1 })));
    expect(reports.flatMap(({ undecided }) => undecided)).toEqual([]);
  });
});
