// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { consensusMembersScenario, powerCutScenario } from './members-consensus.js';
import { replacementScenario } from './members-replacement.js';
import { memberCounts } from './members-world.js';
import { scenarios } from './members.scenario.js';

describe('a group whose members change', () => {
  it.each(scenarios)('loses nothing, revives nothing and answers nothing wrong: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(3));
  });

  it.each([
    { seed: 28, what: 'a removal is repeated at another leader' },
    { seed: 10, what: 'the leader leaves with half of the voters' },
  ])('goes on over a log when $what', async ({ seed }) => {
    await checkSeeds(consensusMembersScenario, { from: seed, count: 1 });
  });

  it('goes on when the power fails just before the members are compared', async () => {
    await checkSeeds(powerCutScenario, { from: 32_000_017, count: 1 });
  });

  it.each([5, 22])(
    'goes on when a removed leader and one more node stop right after the change: %i',
    async (seed) => {
      await checkSeeds(replacementScenario, { from: seed, count: 1 });
    },
  );

  it('refuses no new node that was first greeted by a removed member', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'members-quorum'))
      await checkSeeds(scenario, { from: 500_240, count: 1 });
  });

  it('ends a change that begins after the members had agreed', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'members-multi-primary'))
      await checkSeeds(scenario, { from: 77_501_213, count: 1 });
  });

  it('ends a change although the nodes have promised the ballot of a removed one', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'members-quorum'))
      await checkSeeds(scenario, { from: 77_503_387, count: 1 });
  });

  it('met changes that ended, and changes that were refused', () => {
    expect(Object.keys(memberCounts)).toEqual(expect.arrayContaining(['changed', 'CHANGE_REFUSED']));
  });
});
