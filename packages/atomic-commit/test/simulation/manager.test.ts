import { checkSeeds, testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { scenarios, told } from './manager.scenario.js';

it.each(scenarios)(
  'ends every transaction the same way everywhere, with the real manager, while processes die and calls are lost: $name',
  async (scenario) => {
    const seeds = testSeeds(scenario.name === 'atomic-commit-manager' ? 150 : 30);
    await checkSeeds(scenario, seeds);
    if (seeds.count < 150) return;
    expect(told.commit).toBeGreaterThan(300);
    expect(told.abort).toBeGreaterThan(100);
  },
);
