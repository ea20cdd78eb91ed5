// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { backupCounts } from './history-backups.js';
import { consensusCounts, consensusScenario } from './history-consensus.js';
import { counts } from './history-world.js';
import { scenarios } from './history.scenario.js';
import { runMoreSeeds } from './more-seeds.js';

/** A few seeds cannot meet every hard case. */
const isFullRun = testSeeds(24).count >= 24;

describe('a group whose store is emptied, set back or swapped', () => {
  it.each(scenarios)('loses nothing, revives nothing and answers nothing wrong: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(24));
  });

  it('backs up no store that was refilled from a member that lags, while the other is away', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'history-backup'))
      await checkSeeds(scenario, { from: 201_408, count: 1 });
  });

  it('revives no key whose deletion the store forgets while it is backed up', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'history-backup'))
      await checkSeeds(scenario, { from: 301_599, count: 1 });
  });

  it('acknowledges nothing for a deposed primary with a store that has forgotten its promise', async () => {
    for (const scenario of scenarios.filter(({ name }) => name === 'history-primary'))
      await checkSeeds(scenario, { from: 501_190, count: 1 });
  });

  it.runIf(isFullRun)('met every fault at both moments, and both refusals', async () => {
    const faults = ['emptied', 'set-back', 'swapped'].flatMap((kind) => [`${kind} down`, `${kind} running`]);
    const cases = [...faults, 'earlier copy refused', 'stranger refused'].sort();
    await runMoreSeeds(
      scenarios,
      testSeeds(24),
      () => cases.every((name) => name in counts) && backupCounts.refused > 0,
    );
    expect(Object.keys(counts).sort()).toEqual(cases);
    expect(Math.min(backupCounts.made, backupCounts.refused)).toBeGreaterThan(0);
  });

  it.runIf(isFullRun)('met every fault of the mode consensus, and both refusals', async () => {
    const cases = [
      'all emptied',
      'all restored',
      'all swapped',
      'follower emptied',
      'follower set back',
      'log refused',
      'token refused',
    ];
    await runMoreSeeds([consensusScenario], testSeeds(24), () =>
      cases.every((name) => name in consensusCounts),
    );
    expect(Object.keys(consensusCounts).sort()).toEqual(cases);
  });
});
