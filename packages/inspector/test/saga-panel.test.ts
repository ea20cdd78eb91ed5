import { sagaPanel } from '@quorate/inspector/sagas';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { BranchRefused, createCoordinator, memoryStore, saga } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

const order = saga<boolean>('order')
  .step('reserve', {
    run: () => 1,
    compensate: () => Promise.reject(new Error('the warehouse is down')),
    retry: { minMs: 5, maxMs: 10, compensationAttempts: 2 },
  })
  .step('pay', {
    run: ({ input }) => (input ? 1 : Promise.reject(new BranchRefused('no credit'))),
    compensate: 'none',
  });
const request = { after: undefined, limit: 100 };

async function panelOfTwo() {
  const runtime = createVirtualRuntime();
  const coordinator = createCoordinator({
    db: memoryStore({ runtime }),
    runtime,
    definitions: [order],
    onError: () => undefined,
  });
  coordinator.start();
  await coordinator.begin(order, { id: 'paid', input: true });
  await coordinator.begin(order, { id: 'unpaid', input: false });
  await runtime.advance(10_000);
  return sagaPanel(coordinator);
}

it('a stuck saga names the compensation that fails, and nothing goes on in its timeline', async () => {
  const { rows } = await (await panelOfTwo()).read(request);
  expect(rows.map(({ cells }) => cells['error'])).toEqual([
    expect.stringMatching(/^compensation of reserve: .*warehouse/),
  ]);
  const timeline = rows[0]?.timeline ?? [];
  expect(timeline.map(({ label }) => label)).toEqual([
    'order, stuck',
    'reserve',
    'pay',
    'compensation of reserve',
  ]);
  expect(timeline.filter(({ endMs }) => endMs === undefined)).toEqual([]);
});

it.each([
  ['completed', 'paid'],
  ['stuck', 'unpaid'],
])('a search for %s finds the sagas of that status', async (status, id) => {
  const found = await (await panelOfTwo()).find?.(status, request);
  expect(found?.rows.map((row) => row.id)).toEqual([id]);
});
