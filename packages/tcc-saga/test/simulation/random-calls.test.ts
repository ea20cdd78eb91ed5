import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { wrongCallOf } from '../fuzz/call-trial.js';

// More seeds, and earlier releases beside today's: npm run fuzz -- calls --runs 2000
it('undoes each call with what it did, through deployments, prunes and restores', async () => {
  const { from, count } = testSeeds(20);
  for (let seed = from; seed < from + count; seed++) expect(await wrongCallOf(seed)).toBeUndefined();
});
