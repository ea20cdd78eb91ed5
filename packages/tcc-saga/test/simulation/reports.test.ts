import { saga } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';
import { done, fleet } from './support.js';

const retry = { attempts: 2, compensationAttempts: 2, minMs: 10, maxMs: 10 };
const failing = (times: number) => () => {
  if (times-- > 0) throw new Error('down');
};
const run = (end: string) => `the run of branch "pay" of "order" failed, and ${end} repeated`;
const undo = (end: string) => `the compensate of branch "pay" of "order" failed, and ${end} repeated`;

it.each([
  [
    'the last attempt of a step and of its compensation',
    saga('order').step('pay', { run: failing(9), compensate: failing(9), retry }),
    [run('will be'), run('is not'), undo('will be'), undo('is not')],
  ],
  [
    'no attempt of a pivot that may have run',
    saga('order').step('pay', { run: failing(3), pivot: true, retry }),
    [run('will be'), run('will be'), run('will be')],
  ],
  [
    'no attempt after the pivot',
    saga('order')
      .step('ship', { ...done, pivot: true })
      .step('pay', { run: failing(3), retry }),
    [run('will be'), run('will be'), run('will be')],
  ],
])('%s is reported as not repeated', async (_, order, expected) => {
  const { runtime, start, client, errors } = fleet(order);
  start();
  await client.begin(order, { id: 'it', input: null });
  await runtime.advance(30_000);
  expect(errors.flatMap(({ message }) => /the \w+ of branch .* repeated/.exec(message) ?? [])).toEqual(
    expected,
  );
});
