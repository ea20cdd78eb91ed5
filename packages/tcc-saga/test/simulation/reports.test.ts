import { sleep } from '@quorate/runtime';
import { saga } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';
import { done, fleet, hang } from './support.js';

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

it('a hook that hangs is reported once after a minute, and a long step is not', async () => {
  const order = saga('order')
    .step('ship', { ...done, run: () => sleep(runtime, 200_000), timeoutMs: 300_000 })
    .onCompleted(hang);
  const { runtime, start, errors } = fleet(order);
  const coordinator = start();
  await coordinator.begin(order, { id: 'it', input: null });
  await runtime.advance(259_000);
  expect([coordinator.health().status, errors]).toEqual(['working', []]);
  await runtime.advance(300_000);
  expect(coordinator.health()).toMatchObject({ status: 'degraded', lastError: { code: 'SAGA_HANGS' } });
  expect(errors.map(({ message }) => message)).toEqual([
    expect.stringContaining('saga "it" of "order" has neither'),
  ]);
});

it('a step keeps its last five failures, the last with its stack trace, until it succeeds', async () => {
  let attempts = 0;
  const chargeCard = () => {
    if (++attempts < 8) throw new Error(`down ${attempts}`, { cause: new TypeError('no socket') });
  };
  const slowly = { attempts: 9, minMs: 1_000, maxMs: 1_000, jitter: 'none' } as const;
  const order = saga('order').step('pay', { ...done, run: () => chargeCard(), retry: slowly });
  const { start, after } = fleet(order);
  await start().begin(order, { id: 'it', input: null });
  const { failures = [] } = (await after(6_500)).steps['pay'] ?? {};
  expect(failures.map(({ attempt, error, stack }) => [attempt, error, stack !== undefined])).toEqual(
    [3, 4, 5, 6, 7].map((n) => [n, `down ${n} (cause: TypeError: no socket)`, n === 7]),
  );
  expect(failures.at(-1)?.stack).toMatch(
    /^ {2}at chargeCard [^]*\ncaused by TypeError: no socket\n {2}at chargeCard /,
  );
  expect((await after(2_000)).steps['pay']).not.toHaveProperty('failures');
});
