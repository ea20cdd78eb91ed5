import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { brokenLimitOf } from '../fuzz/limit-trial.js';

// More seeds: npm run fuzz -- sagas --generator limits --runs 20000
it('keeps every limit while steps are slow, hang or ignore their signal', async () => {
  const { from, count } = testSeeds(30);
  for (let seed = from; seed < from + count; seed++) expect(await brokenLimitOf(seed)).toBeUndefined();
});
