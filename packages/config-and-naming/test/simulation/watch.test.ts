// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, it } from 'vitest';
import { scenarios } from './watch.scenario.js';

describe('watches, while nodes die and the network is cut', () => {
  it.each(scenarios)('are ordered, unique, whole and complete: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(25));
  });
});
