import { expect, it } from 'vitest';
import { failureOf } from '../fuzz/saga-trial.js';

// More seeds: npm run fuzz -- sagas --runs 20000
it('keeps or undoes every effect of random function sagas', async () => {
  for (let seed = 1; seed <= 100; seed++) expect(await failureOf(seed)).toBeUndefined();
});
