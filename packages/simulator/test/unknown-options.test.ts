import { runSeed, type Scenario, shrink, Simulation } from '@quorate/simulator';
import { expect, it } from 'vitest';

it('refuses a misspelled fault of the network, which would never happen', () => {
  const { network } = new Simulation({ seed: 1 });
  const wrong: object = { los: 1 };
  expect(() => network.configure(wrong)).toThrow('did you mean loss?');
  expect(() => network.disturb(wrong)).toThrow('did you mean loss?');
});

it('repeats a run with the result of shrink as its options', async () => {
  const scenario: Scenario = { name: 'failing', run: () => Promise.reject(new Error('broken')) };
  const shrunk = await shrink(scenario, await runSeed(scenario, 1));
  expect((await runSeed(scenario, 1, shrunk as object)).hash).toBe(shrunk.report.hash);
  await expect(runSeed(scenario, 1, { ...shrunk, onFailur: 1 } as object)).rejects.toThrow(
    'did you mean onFailure?',
  );
});
