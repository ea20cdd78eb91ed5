// @tier slow
import { checkSeeds, runSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { forgetfulNode, lazyDisk } from './planted.js';
import { scenarios } from './quorum.scenario.js';
import { quorumScenario } from './quorum-world.js';

describe('a group without a primary, while nodes, clocks and the network fail', () => {
  it.each(scenarios)('keeps what it promised: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(15));
  });

  it('is judged: a tombstone that comes back to life is found', async () => {
    const faulty = quorumScenario({
      name: 'planted',
      nodes: 3,
      options: { mode: 'quorum' },
      keepDeletionsMs: 50,
      plantTransport: forgetfulNode,
    });
    expect((await runSeeds(faulty, { from: 1, count: 400 })).at(-1)?.failure).toBeDefined();
  });

  it('is judged: a disk that says stored before it has is found', async () => {
    const faulty = quorumScenario({
      name: 'planted',
      nodes: 3,
      options: { mode: 'multi-primary' },
      plant: lazyDisk,
    });
    expect((await runSeeds(faulty, { from: 1, count: 100 })).at(-1)?.failure).toBeDefined();
  });
});
