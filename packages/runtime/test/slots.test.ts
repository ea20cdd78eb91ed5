import { Slots } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

function setUp(size, total) {
  const runtime = createVirtualRuntime();
  const seen = { freed: 0, errors: [] };
  const slots = new Slots(runtime, {
    sizeOf: () => size,
    total,
    onFree: () => seen.freed++,
    report: (error) => seen.errors.push(error),
  });
  return { runtime, slots, seen };
}

it('keeps a slot for as long as the work takes, and leaves other queues alone', async () => {
  const { runtime, slots, seen } = setUp(2);
  const held = [slots.take('a'), slots.take('a')];
  await runtime.advance(3_600_000);
  expect([slots.freeFor('a'), slots.freeFor('b'), slots.next(['a', 'b'])]).toEqual([0, 2, 'b']);
  held[0].release();
  held[0].release();
  expect([slots.freeFor('a'), seen.freed]).toEqual([1, 1]);
});

it('gives the next slot under a total to the queue that holds the fewest', () => {
  const { slots } = setUp(3, 3);
  slots.take('a');
  slots.take('a');
  expect(slots.next(['a', 'b'])).toBe('b');
  slots.take('b');
  expect([slots.free, slots.freeFor('c'), slots.next(['a', 'b', 'c'])]).toEqual([0, 0, undefined]);
});

it('changes the size of a queue while work runs, and refuses an invalid size', () => {
  const { slots, seen } = setUp(2);
  const held = [slots.take('a'), slots.take('a')];
  slots.resize('a', 1);
  held[0].release();
  expect(slots.freeFor('a')).toBe(0);
  slots.resize('a', 5);
  expect([slots.freeFor('a'), slots.freeFor('b'), seen.freed]).toEqual([4, 2, 3]);
  expect(() => slots.resize('a', 0)).toThrow(/localConcurrency must be an integer/);
});

it.each([
  ['a queue', undefined, 'degraded', '"a"'],
  ['the total', 2, 'stalled', 'the total'],
])('says in its health when overdue work fills %s', async (_what, total, status, named) => {
  const { runtime, slots, seen } = setUp(2, total);
  const held = [slots.take('a'), slots.take('a')];
  held[0].markOverdue();
  held[0].markOverdue();
  expect(slots.health().status).toBe('working');
  held[1].markOverdue();
  await runtime.advance(30_000);
  expect(slots.health()).toMatchObject({ status, lastError: { code: 'SLOTS_BLOCKED' } });
  expect(seen.errors.map(({ message }) => message)).toEqual([expect.stringContaining(named)]);
  held[0].release();
  expect(slots.health().status).toBe('working');
});
