import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, it } from 'vitest';
import { scenarios } from './history.scenario.js';

describe('services, while their store is emptied, set back or swapped', () => {
  it.each(scenarios)('lose nothing silently, and take nothing from a stranger: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(40));
  });
});
