// @tier slow
import { runSeed, testSeeds } from '@quorate/simulator';
import { defineSaga, type SagaContext } from '@quorate/tcc-saga';
import { sagaScenario, simulateSaga } from '@quorate/tcc-saga/simulate';
import { expect, it } from 'vitest';
import { type Flaw, tripWorld } from './trip-world.js';

// All seeds, with each single fault at each call and write: npm run simulate -- --scenario saga-function-trip --seeds 5000
it('completes or undoes a function saga through crashes, stalls, duplicates and late calls', async () => {
  const scenario = sagaScenario('trip', (tools) => tripWorld(tools));
  const { from, count } = testSeeds(40);
  for (let at = 0; at < count; at++) {
    const seed = from + ((at * 61) % Math.max(count, 2_500));
    expect((await runSeed(scenario, seed)).failure, `seed ${seed}`).toBeUndefined();
  }
});

it.each<[Flaw, RegExp]>([
  ['missing compensation', /is compensated with 1 of hotel b/],
  ['compensation that is not idempotent', /is compensated with -?\d of/],
  [
    'counter outside of s',
    /^NOT_DETERMINISTIC: .* has the step "mail \d", but the function asks for "mail \d"/,
  ],
])('finds a %s', async (flaw, what) => {
  const { broken } = await simulateSaga((tools) => tripWorld(tools, flaw));
  expect(broken?.what).toMatch(what);
});

it.each<[string, (s: SagaContext, transfer: (to: string) => Promise<void>) => Promise<unknown>]>([
  ['forEach', (s, transfer) => (['a', 'b'].forEach((to) => void transfer(to)), s.sleep('think', 10))],
  ['a lost race', (s, transfer) => s.race({ pay: transfer('a'), limit: s.sleep('limit', 100) })],
])('finds a branch that %s leaves half done', async (_, body) => {
  const step = { run: () => 0, compensate: () => 0 };
  const saga = defineSaga('pay', (s) =>
    body(s, async (to) => {
      await s.step(`debit ${to}`, step);
      await s.sleep(`settle ${to}`, 5_000);
      await s.step(`credit ${to}`, step);
    }),
  );
  const { broken } = await simulateSaga(() => ({ saga, inputs: [null], check: () => undefined }));
  expect(broken?.what).toMatch(/^BRANCH_NOT_FINISHED: .*"debit a"/);
});

it('says which calls of a function never ran', async () => {
  const { neverRan } = await simulateSaga((tools) => tripWorld(tools), { runs: 1 });
  expect(neverRan).toContain('compensate hotel a');
  expect(neverRan).not.toContain('run hotel a');
});
