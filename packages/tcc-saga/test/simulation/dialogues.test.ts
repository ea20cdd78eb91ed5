import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { brokenWordOf } from '../fuzz/dialogue-trial.js';

// More seeds: npm run fuzz -- sagas --generator dialogues --runs 5000
it('charges what it has told its callers, through deployments and cancellations', async () => {
  const { from, count } = testSeeds(30);
  for (let seed = from; seed < from + count; seed++) expect(await brokenWordOf(seed)).toBeUndefined();
});

it('does not show a saga as stuck without a reason while its step runs again after a rollback', async () => {
  expect(await brokenWordOf(12_300_863)).toBeUndefined();
});
