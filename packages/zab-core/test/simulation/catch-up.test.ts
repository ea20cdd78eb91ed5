// @tier slow
import { checkSeeds, testSeeds } from '@quorate/simulator';
import { it } from 'vitest';
import { scenario } from './catch-up.scenario.js';

it('a voter with a slow disk, slow restores and reset connections catches up, and no write is lost', async () => {
  await checkSeeds(scenario, testSeeds(12));
});
