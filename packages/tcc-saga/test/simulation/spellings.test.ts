// @tier slow
import { seededRandom } from '@quorate/runtime';
import { testSeeds } from '@quorate/simulator';
import type { StatefulContext, WaitForOptions } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';
import { drawPlot, withTalk } from '../fuzz/plots.js';
import { misspellingOf } from '../fuzz/spelling-trial.js';
import { Spelling } from '../fuzz/spellings.js';

type OptionsOf<
  Method extends 'step' | 'transaction' | 'child' | 'map' | 'continueAs' | 'receive',
  At extends number,
> = `${Method}.${keyof NonNullable<Parameters<StatefulContext[Method]>[At]> & string}`;

/** A new member or option of `s` does not compile until it is listed here. */
const ALPHABET: Record<
  | keyof StatefulContext
  | OptionsOf<'step', 1>
  | OptionsOf<'transaction', 1>
  | OptionsOf<'child', 2>
  | OptionsOf<'receive', 1>
  | OptionsOf<'map', 2>
  | OptionsOf<'continueAs', 1>
  | `waitFor.${keyof WaitForOptions<unknown>}`,
  true
> = {
  ...{ id: true, timedOut: true, now: true, random: true, uuid: true, sleep: true, race: true },
  ...{ step: true, 'step.run': true, 'step.compensate': true, 'step.pivot': true },
  ...{ 'step.timeoutMs': true, 'step.retry': true, 'step.rateLimit': true },
  ...{ transaction: true, 'transaction.run': true, 'transaction.compensate': true },
  ...{ 'transaction.pivot': true, 'transaction.timeoutMs': true, 'transaction.retry': true },
  ...{ child: true, 'child.input': true, 'child.compensate': true },
  ...{ 'child.timeoutMs': true, 'child.retry': true },
  ...{ waitFor: true, 'waitFor.timeoutMs': true, 'waitFor.parse': true },
  ...{ setState: true, receive: true, 'receive.timeoutMs': true },
  ...{ map: true, 'map.limit': true, 'map.cancelSiblings': true },
  ...{ continueAs: true, 'continueAs.version': true },
};

it('draws every member and option of s', () => {
  const random = seededRandom(1);
  const uses = Array.from({ length: 100 }, () => [
    ...new Spelling(withTalk(drawPlot(random), random), random).uses,
  ]);
  expect(new Set(uses.flat())).toEqual(new Set(Object.keys(ALPHABET)));
});

it('does not ask the pivot of a cancelled saga after a kill', async () => {
  expect(await misspellingOf(1443)).toBeUndefined();
});

it('ends a saga under a limit whose step returns after its time limit', async () => {
  expect(await misspellingOf(42_000_004)).toBeUndefined();
});

// More seeds: npm run fuzz -- sagas --generator spellings --runs 20000
it('ends a function saga the same way however it is spelled', async () => {
  const { from, count } = testSeeds(20);
  for (let seed = from; seed < from + count; seed++) expect(await misspellingOf(seed)).toBeUndefined();
});
