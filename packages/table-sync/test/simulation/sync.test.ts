import { runSeeds, testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { counts, scenarios } from './sync.scenario.js';

const { from, count } = testSeeds(60);

it('a copy that is restored into a history which its source has left is loaded anew', async () => {
  const [run] = await runSeeds(scenarios[0], { from: 100_379, count: 1 });
  expect(run).toMatchObject({ seed: 100_379 });
  expect(run?.failure).toBeUndefined();
});

it('a restored source that commits at the position of the last transaction, a millisecond later, is copied anew', async () => {
  const [run] = await runSeeds(scenarios[0], { from: 810_655, count: 1 });
  expect(run).toMatchObject({ seed: 810_655 });
  expect(run?.failure).toBeUndefined();
});

it('a copy holds only states that its source had, and ends equal or with a refusal, whatever happens to the histories', async () => {
  const last = (await runSeeds(scenarios[0], { from, count })).at(-1);
  if (last?.failure !== undefined) throw new Error(`seed ${last.seed} failed`, { cause: last.failure });
  // Every hard case occurred, or the run proves less than it says.
  if (count >= 60) for (const times of Object.values(counts)) expect(times).toBeGreaterThan(5);
});
