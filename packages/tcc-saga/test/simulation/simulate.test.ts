import { BranchRefused, saga, tccSagaEvents } from '@quorate/tcc-saga';
import { simulateSaga } from '@quorate/tcc-saga/simulate';
import { expect, it } from 'vitest';
import { shop } from './shop-world.js';

it('finds nothing in a saga that is right', async () => {
  let lost = 0;
  const leave = tccSagaEvents.leaseLost.subscribe(() => {
    lost++;
  });
  expect(await simulateSaga(shop('none'), { runs: 2_000 })).toEqual({ runs: 2_000, broken: undefined });
  leave();
  expect(lost, 'living processes whose sagas were taken over').toBeGreaterThan(100);
});

it('finds a compensation that is not idempotent, and the one fault that it takes', async () => {
  const { broken } = await simulateSaga(shop('refunds twice'));
  expect(broken?.what).toMatch(/^money/);
  expect(broken?.schedule).toHaveLength(1);
  expect(broken?.draw('mermaid')).toMatch(/^sequenceDiagram\n/);
  expect(broken?.page()).toMatch(/<h1>money.*Seed \d+, faults: compensate pay.*<svg/);
});

it('finds a step that checks before it reserves, without any fault', async () => {
  const { broken } = await simulateSaga(shop('checks before it reserves'));
  expect(broken).toMatchObject({ what: '-1 kettles are left', schedule: [] });
});

it('reaches the last step of a long saga with a single fault', async () => {
  const { broken } = await simulateSaga(() => {
    let mails = 0;
    let long = saga('long');
    for (let at = 0; at < 25; at++)
      long = long.step(`step${String(at)}`, { run: () => at, compensate: 'none' });
    return {
      saga: long.step('mail', { run: () => mails++, pivot: true }),
      inputs: [null],
      check: () => (mails > 1 ? 'two mails' : undefined),
    };
  });
  expect(broken?.schedule).toEqual(['run mail of saga 1: answer lost']);
});

it.each([
  ['barrier', 'paid for nothing'],
  ['participant', undefined],
] as const)('lets a copy of a refused call meet a %s', async (guard, what) => {
  const { broken } = await simulateSaga((tools) => {
    const once = tools[guard]();
    let asked = 0;
    const pay = (): void => {
      if (asked++ === 0) throw new BranchRefused('no money yet');
    };
    return {
      saga: saga('order').step('pay', { run: (call) => once(call, pay), pivot: true }),
      inputs: [null],
      check: ([order]) => (asked > 1 && order?.status === 'compensated' ? 'paid for nothing' : undefined),
    };
  });
  expect(broken?.what).toBe(what);
});

it('runs sagas that wait for days and for signals', async () => {
  const order = saga('order')
    .waitFor('approval')
    .sleep('cooling', 14 * 86_400_000);
  const { broken } = await simulateSaga(
    () => ({
      saga: order,
      inputs: [null],
      signals: { approval: 'anna' },
      check: ([one]) => (one?.status === 'completed' ? undefined : 'not completed'),
    }),
    { runs: 70 },
  );
  expect(broken).toBeUndefined();
});
