// @tier slow
import { expect, it } from 'vitest';
import { SERVERS } from '../fuzz/race-servers.js';
import { playRace } from '../fuzz/race-trial.js';

it.each([15, 39])('the race with seed %i breaks no rule while ends claim the next tasks', async (seed) => {
  await using server = await SERVERS.postgres();
  const { story, refills } = await playRace(seed, server);
  expect(story).toBe('');
  expect(refills).toBeGreaterThan(0);
});
