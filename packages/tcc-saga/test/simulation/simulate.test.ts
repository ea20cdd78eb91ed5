// @tier slow
import { BranchRefused, saga, type SagaOutcome, tccSagaEvents } from '@quorate/tcc-saga';
import { simulateSaga, type WorldSetup } from '@quorate/tcc-saga/simulate';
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
      compensations: false,
      check: ([one]) => (one?.status === 'completed' ? undefined : 'not completed'),
    }),
    { runs: 70 },
  );
  expect(broken).toBeUndefined();
});

/** A shop whose fakes always succeed. */
function withRefund(refund: 'nothing' | 'each time' | 'once', last: 'ship' | 'approval'): WorldSetup {
  return ({ barrier }) => {
    const account = { money: 100 };
    const once = barrier();
    const giveBack = () => void (account.money += refund === 'nothing' ? 0 : 60);
    const paid = saga('order').step('pay', {
      run: (call) => once(call, () => void (account.money -= 60)),
      compensate: async (call) => {
        const { outcome } = await once(call, giveBack);
        if (refund === 'each time' && outcome === 'duplicate') giveBack();
      },
    });
    return {
      saga: last === 'ship' ? paid.step('ship', { run: () => 1, pivot: true }) : paid.waitFor('approval'),
      inputs: [null],
      signals: last === 'ship' ? {} : { approval: true },
      check: ([end]) =>
        account.money === (end?.status === 'completed' ? 40 : 100) ? undefined : `${account.money}`,
    };
  };
}

it.each(['ship', 'approval'] as const)('compensates although all fakes succeed, up to %s', async (last) => {
  expect((await simulateSaga(withRefund('nothing', last))).broken).toMatchObject({
    what: '40',
    schedule: ['pay is cancelled'],
  });
  const twice = (await simulateSaga(withRefund('each time', last))).broken;
  expect([twice?.what, twice?.schedule.length]).toEqual(['160', 2]);
  expect(await simulateSaga(withRefund('once', last), { runs: 130 })).toEqual({
    runs: 130,
    broken: undefined,
  });
});

it('withholds signals, and says what never ran', async () => {
  const ends = new Set<unknown>();
  const order = saga('order')
    .step('gift', { when: () => false, run: () => 1, compensate: () => undefined })
    .waitFor('limited', { timeoutMs: 86_400_000 })
    .waitFor('unlimited');
  const check = ([end]: readonly SagaOutcome[]) => void ends.add(end?.reason);
  const signals = { limited: 1, unlimited: 1 };
  const report = await simulateSaga(() => ({ saga: order, inputs: [null], signals, check }), { runs: 20 });
  expect(report).toEqual({ runs: 20, broken: undefined, neverRan: ['run gift', 'compensate gift'] });
  expect(ends).toEqual(new Set([undefined, 'refused', 'cancelled']));
});
