import { checkDefinitions, defineTcc, saga } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { done, fleet, refuse } from './support.js';

describe.each([
  ['in one run', 0],
  ['after a take-over', 5_000],
])('values %s', (_, pauseMs) => {
  it('reach each step, compensation, hook and waiter in a copy of its own', async () => {
    const seen: unknown[] = [];
    const spoil = (input: { cents: bigint }, seats?: Set<string>) => {
      seen.push([input.cents, [...(seats ?? [])]]);
      input.cents += 5n;
      seats?.clear();
      return true;
    };
    const order = saga<{ cents: bigint }>('order')
      .step('reserve', {
        run: () => new Set(['12A']),
        compensate: ({ input, output }) => spoil(input, output),
      })
      .sleep('pause', pauseMs)
      .step('print', {
        when: ({ input, outputs }) => spoil(input, outputs.reserve),
        run: ({ input, outputs }) => spoil(input, outputs.reserve) && refuse(),
        compensate: 'none',
      })
      .onCompensated((_tx, { input, outputs }) => spoil(input, outputs.reserve));
    const { start, after } = fleet(order);
    const coordinator = start();
    const input = { cents: 60n };
    const begun = coordinator.begin(order, { id: 'it', input });
    input.cents = 0n;
    await begun;
    const waits = [1, 2].map(async () => {
      const end = await coordinator.wait<typeof order>('it');
      spoil(end.input, end.outputs.reserve);
    });
    const { steps } = await after(10_000);
    await Promise.all(waits);
    expect(seen).toEqual(Array.from({ length: 6 }, () => [60n, ['12A']]));
    expect(steps['reserve']).toMatchObject({ state: 'compensated', output: new Set(['12A']) });
    expect(steps['reserve']).not.toHaveProperty('types');
  });
});

it('keeps the types of a rerun, and of what parse makes of a signal', async () => {
  const order = saga<Date>('order')
    .waitFor('until', { parse: (text) => new Date(text as string) })
    .step('days', { run: ({ input, outputs }) => +outputs.until - +input, compensate: 'none' });
  const { start, after } = fleet(order);
  const coordinator = start();
  await coordinator.begin(order, { id: 'it', input: new Date(1) });
  await coordinator.signal('it', 'until', new Date(8).toISOString());
  expect((await after(100)).steps['days']?.output).toBe(7);
  const { id } = await coordinator.rerun('it', 'days');
  expect((await after(100, id)).steps['days']).toMatchObject({ state: 'done', output: 7 });
});

it('gives a compensation its own result and those before it, and no others', async () => {
  let seen: unknown;
  const order = saga('order')
    .step('first', done)
    .parallel((branch) => [
      branch.step('pay', { run: () => 2, compensate: ({ outputs }) => (seen = outputs) }),
      branch.step('beside', done),
    ])
    .step('label', done)
    .step('ship', { run: refuse, compensate: 'none' });
  const { start, after } = fleet(order);
  await start().begin(order, { id: 'it', input: null });
  await after(100);
  expect(seen).toEqual({ first: 1, pay: 2 });
});

describe('a result that cannot be stored', () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);

  async function stuck(pivot: boolean, result: unknown = cycle) {
    const world = { calls: [] as string[], result };
    const order = saga('order')
      .step('pay', {
        pivot,
        run: () => world.calls.push('pay') && world.result,
        compensate: () => world.calls.push('refund'),
      })
      .step('ship', { run: () => world.calls.push('ship'), compensate: 'none' });
    const all = fleet(order);
    await all.start().begin(order, { id: 'it', input: null });
    return { ...all, world, found: await all.after(120_000) };
  }

  it.each([[cycle], [() => 1], ['x'.repeat(1_100_000)]])(
    'makes the saga stuck, and says why: %#',
    async (result) => {
      const { world, found, errors, client } = await stuck(false, result);
      expect(world.calls).toEqual(['pay']);
      expect(found).toMatchObject({
        status: 'stuck',
        error: expect.stringMatching(/^RESULT_NOT_STORABLE.*pay/) as string,
      });
      expect(found.steps['pay']?.error).toContain('the result of step pay must be');
      expect(errors.map(String)).toContainEqual(expect.stringContaining('is stuck'));
      expect(await client.list({ statuses: ['stuck'] })).toHaveLength(1);
      expect(await client.list({ statuses: ['running'] })).toEqual([]);
    },
  );

  it.each([
    ['skip', true, 'completed', ['pay', 'ship']],
    ['retry', true, 'completed', ['pay', 'pay', 'ship']],
    ['cancel', false, 'compensated', ['pay', 'refund']],
    ['cancel', true, 'stuck', ['pay']],
  ] as const)('leaves the rest to a person: %s, pivot %s', async (order, pivot, status, calls) => {
    const { world, client, after } = await stuck(pivot);
    world.result = 1;
    await (order === 'skip' ? client.skip('it', 'pay') : client[order]('it'));
    expect((await after(10_000)).status).toBe(status);
    expect(world.calls).toEqual(calls);
  });

  it('cancels a TCC', async () => {
    const calls: string[] = [];
    const note = ({ op }: { op: string }) => calls.push(op) && cycle;
    const order = defineTcc({
      name: 'order',
      deadlineMs: 60_000,
      branches: { a: { try: note, confirm: note, cancel: note } },
    });
    const { start, after } = fleet(order);
    await start().begin(order, { id: 'it', input: null });
    expect((await after(1_000)).branches['a']?.tryError).toContain('contains itself');
    expect(calls).toEqual(['try', 'cancel']);
  });
});

it.each([undefined, null, 0, ''])(
  'skips a step and a nested saga whose condition gives %j',
  async (answer) => {
    const when = () => answer as unknown as boolean;
    const order = saga('order')
      .step('insure', { ...done, when })
      .nested('gift', saga('gift').step('wrap', done), { when, input: () => null })
      .nested('card', saga('card').step('write', { ...done, when }), { input: () => null })
      .waitFor('go');
    const { start, after } = fleet(order);
    await start().begin(order, { id: 'it', input: null });
    const found = await after(100);
    expect(Object.values(found.steps).map(({ state }) => state)).toEqual([
      'skipped',
      'skipped',
      'skipped',
      'running',
    ]);
    expect(checkDefinitions([order], [found])).toEqual([]);
  },
);

it('does not take the promise of an async condition for a yes', async () => {
  const order = saga('order').step('insure', { ...done, when: (() => Promise.resolve(false)) as never });
  const { start, after } = fleet(order);
  await start().begin(order, { id: 'it', input: null });
  const { status, steps } = await after(60_000);
  expect([status, steps['insure']?.error]).toEqual([
    'compensated',
    expect.stringContaining('not an async one'),
  ]);
});
