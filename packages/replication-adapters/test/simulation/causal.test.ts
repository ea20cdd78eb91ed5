// @tier slow
import { checkSeeds, runSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { scenarios } from './causal.scenario.js';
import { causalScenario } from './causal-world.js';
import { forgetfulReader, lazyDisk } from './planted.js';

describe('a causal group, while nodes, disks, clocks and the network fail', () => {
  it.each(scenarios)('shows no change before its causes: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(25));
  });

  it.each([
    { what: 'a disk that says stored before it has', plant: lazyDisk },
    { what: 'a change that was passed over', plant: forgetfulReader },
  ])('is judged: $what is found', async ({ plant }) => {
    const faulty = causalScenario({ name: 'planted', nodes: 3, plant });
    expect((await runSeeds(faulty, { from: 1, count: 100 })).at(-1)?.failure).toBeDefined();
  });
});
