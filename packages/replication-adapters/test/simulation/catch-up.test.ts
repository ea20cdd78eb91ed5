// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { it } from 'vitest';
import { scenarios } from './catch-up.scenario.js';

it.each(scenarios)('a member with a slow store and reset connections catches up: $name', async (scenario) => {
  await checkSeeds(scenario, testSeeds(5));
});
