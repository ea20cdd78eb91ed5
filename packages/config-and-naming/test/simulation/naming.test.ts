// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, it } from 'vitest';
import { scenarios } from './naming.scenario.js';

describe('registrations, while nodes die and the network is cut', () => {
  it.each(scenarios)('stay while they live, and leave in time: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(10));
  });
});
