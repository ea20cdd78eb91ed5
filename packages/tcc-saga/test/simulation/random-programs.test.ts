import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { failureOf } from '../fuzz/saga-trial.js';

// More seeds: npm run fuzz -- sagas --runs 20000
it('keeps or undoes every effect of random function sagas', async () => {
  const { from, count } = testSeeds(100);
  for (let seed = from; seed < from + count; seed++) expect(await failureOf(seed)).toBeUndefined();
});
