import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';
import { Starvation } from '../../src/stores/starvation.js';

// Each word is a claim of one task, a second after the last. Its letters are the due tasks, and the capital one is claimed.
it.each([
  ['a task that was skipped for two seconds', 'a a a', ['a']],
  ['none after one second', 'a a', []],
  ['a task that newer ones pass', 'aBcde aCde aDe', ['a']],
  ['none in a backlog', 'Bcda Cda Da a', []],
  ['none after a pause', 'a   a a', []],
  ['a task whose skips add up around urgent work', 'a a Ba a a', ['a']],
])('finds %s', async (_, claims, expected) => {
  const [runtime, notes] = [createVirtualRuntime(), [] as string[]];
  const starvation = new Starvation(runtime, (keys) => Promise.resolve(void notes.push(...keys)));
  for (const claim of claims.split(' ')) {
    const due = claim.split('').map((id) => ({ id, definition: 'queue', note: id.toLowerCase() }));
    await starvation.sample(
      ['queue'],
      due,
      due.filter(({ id, note }) => id !== note),
      1,
    );
    await runtime.advance(1_000);
  }
  expect(notes).toEqual(expected);
});
