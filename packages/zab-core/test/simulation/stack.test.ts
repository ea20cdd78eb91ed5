// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { scenarios } from './stack.scenario.js';

const SEEDS = 40;
const LONG_SEEDS = 8;
/** Seeds beyond the first ones that found a mistake. */
const PINNED: Readonly<Record<string, readonly number[]>> = {
  // The leader's own promise became durable after that of a quorum, and began the epoch a second time (188). The last
  // COMMIT was lost, and nothing repeated it (9992).
  'zab-5': [188, 9_992],
  // A new member waited for a removed one that never led (1662, 8263). Removed voters elected a candidate with an old
  // log again and again (5945).
  'zab-5-membership': [1_662, 5_945, 8_263],
  // A member restarted without having stored how far a peer had come, and elected a leader with that peer's older log.
  'zab-history': [7],
};

/** Runs the same seeds every time; `npm run simulate -- --scenario zab-3 --seeds 10000` runs more. */
describe('the whole stack over zab under faults', () => {
  it.each(scenarios.map((scenario) => [scenario.name, scenario] as const))('%s', async (name, scenario) => {
    const reports = await checkSeeds(
      scenario,
      testSeeds(/elections|history|operator/.test(name) ? LONG_SEEDS : SEEDS),
    );
    for (const from of PINNED[name] ?? []) reports.push(...(await checkSeeds(scenario, { from, count: 1 })));
    expect(reports.flatMap(({ undecided }) => undecided)).toEqual([]);
    const faults = reports.reduce((total, report) => total + report.faults.length, 0);
    console.log(`${name}: ${String(reports.length)} seeds, ${String(faults)} faults`);
  });
});
