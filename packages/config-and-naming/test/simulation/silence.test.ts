import { checkSeeds, testSeeds } from '@quorate/simulator';
import { it } from 'vitest';
import { scenarios } from './silence.scenario.js';

it.each(scenarios)('services go on after their store was silent: $name', async (scenario) => {
  await checkSeeds(scenario, testSeeds(20));
});
