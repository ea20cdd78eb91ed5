// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { scenarios } from './stack.scenario.js';

const SEEDS = 60;
/** Fewer seeds where the other scenarios already cover most faults, or where a run is long. */
const FEW_SEEDS = 15;
const MAIN = ['raft-3', 'raft-5', 'raft-5-membership'];
/** Seeds that found a mistake. Each mistake also has its own test. */
const PINNED: Readonly<Record<string, readonly number[]>> = {
  // Only the witness had the last entries: the leader had lost them in a crash (338, 369), had been removed, or led again
  // because it did not know that its removal was committed (4226).
  'raft-witness': [280, 338, 361, 369, 424, 4226],
};

/** Runs the same seeds every time; `npm run simulate -- --scenario raft-3 --seeds 10000` runs more. */
describe('the whole stack under faults', () => {
  it.each(
    scenarios.map(
      (scenario) => [scenario.name, MAIN.includes(scenario.name) ? SEEDS : FEW_SEEDS, scenario] as const,
    ),
  )('%s: %i seeds', async (name, count, scenario) => {
    const reports = await checkSeeds(scenario, testSeeds(count));
    for (const from of PINNED[name] ?? []) reports.push(...(await checkSeeds(scenario, { from, count: 1 })));
    const sum = (of: (report: (typeof reports)[number]) => number): string =>
      String(reports.reduce((total, report) => total + of(report), 0));
    expect(reports.flatMap(({ undecided }) => undecided)).toEqual([]);
    console.log(
      `${name}: ${String(reports.length)} seeds, ${sum(({ faults }) => faults.length)} faults, ${sum(({ steps }) => steps)} events, ${sum(({ virtualMs }) => virtualMs / 1_000)} virtual seconds`,
    );
  });
});
