import { checkSeeds, testSeeds } from '@quorate/simulator';
import { scenarios, totals } from './raft-locks.scenario.js';

/** Seeds that found a mistake. In the last of each list, around a downgrade, the checker refused a correct history. */
const PINNED: Readonly<Record<string, readonly number[]>> = {
  // If judged before their clients have given up their failed requests, they have claims that seem to wait for ever.
  'locks-raft-3': [80, 322, 573, 619, 638, 790, 894, 906, 7_002_977],
  'locks-raft-5': [7_000_367],
  // An upgrade is answered when its holder has released already.
  'locks-raft-order': [205, 7_001_025],
};

/** Runs seeds of a scenario, and prints the totals. */
export async function checkLocks(name: string, seeds: number): Promise<void> {
  const scenario = scenarios.find((one) => one.name === name);
  if (scenario === undefined) throw new Error(`no scenario ${name}`);
  const reports = await checkSeeds(scenario, testSeeds(seeds));
  for (const from of PINNED[name] ?? []) reports.push(...(await checkSeeds(scenario, { from, count: 1 })));
  const steps = reports.reduce((sum, one) => sum + one.steps, 0);
  console.log(`${name}: ${String(reports.length)} seeds, ${String(steps)} events, ${JSON.stringify(totals)}`);
}
