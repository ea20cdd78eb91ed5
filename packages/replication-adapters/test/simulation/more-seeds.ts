import { checkSeeds, type Scenario, type SeedRange } from '@quorate/simulator';

/** Enough to make a miss by chance negligible, so that a case that is still missing is one that the scenarios no longer draw. */
const MOST_SEEDS = 100;

/**
 * Runs the seeds that follow `done` until `hasMetAll`. The usual seeds meet every case, but as many from a random start may miss one:
 * 24 draws miss one of six cases in 7 % of all runs.
 */
export async function runMoreSeeds(
  scenarios: readonly Scenario[],
  done: SeedRange,
  hasMetAll: () => boolean,
): Promise<void> {
  for (let more = 0; more < MOST_SEEDS && !hasMetAll(); more++)
    for (const scenario of scenarios)
      await checkSeeds(scenario, { from: done.from + done.count + more, count: 1 });
}
