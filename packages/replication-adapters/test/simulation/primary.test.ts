// @tier slow
import { checkSeeds, runSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { blindCandidate, hastyReaper, lazyDisk } from './planted.js';
import { scenarios } from './primary.scenario.js';
import { runMoreSeeds } from './more-seeds.js';
import { counts, primaryScenario } from './primary-world.js';

/** A few seeds cannot meet every hard case. */
const isFullRun = testSeeds(25).count >= 25;

describe('a group with a primary, while nodes, disks, clocks and the network fail', () => {
  it.each(scenarios)('keeps what it promised: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(25));
  });

  it.runIf(isFullRun)('met every hard case', async () => {
    await runMoreSeeds(scenarios, testSeeds(25), () => Object.values(counts).every((count) => count > 0));
    for (const [name, count] of Object.entries(counts)) expect(count, name).toBeGreaterThan(0);
  });

  // A write failed, and its outcome could not be read either. That left the node with a wrong view of its own log.
  it('keeps it where a disk fails twice in a row', async () => {
    await checkSeeds(scenarios[2], { from: 295, count: 1 });
  });
});

describe('the judges of these simulations', () => {
  it.each([
    { what: 'an acknowledgement before the replica stored', plant: { store: lazyDisk } },
    { what: 'a promotion that ignores what others have', plant: { transport: blindCandidate } },
    { what: 'a deletion that is forgotten too early', plant: { store: hastyReaper } },
  ])('find $what', async ({ plant }) => {
    const faulty = primaryScenario({ name: 'planted', nodes: 3, ack: 'sync', keepEntries: 1, plant });
    expect((await runSeeds(faulty, { from: 1, count: 400 })).at(-1)?.failure).toBeDefined();
  });
});
