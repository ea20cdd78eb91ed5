import { seededRandom } from '@quorate/runtime';
import { LargeMap } from '@quorate/runtime/internal';
import { expect, it, vi } from 'vitest';

it('has what a Map has, while it grows beyond one and shrinks again', () => {
  const [random, large, plain] = [seededRandom(1), new LargeMap<number>(), new Map<string, number>()];
  let differences = 0;
  for (const writes of [0.9, 0.1, 0.6]) {
    for (let step = 0; step < 40_000; step++) {
      const key = String(Math.floor(random() * 40_000));
      if (large.get(key) !== plain.get(key) || large.has(key) !== plain.has(key)) differences++;
      if (random() < writes) for (const map of [large, plain]) map.set(key, step);
      else if (large.delete(key) !== plain.delete(key)) differences++;
    }
    const values = large.values();
    differences += large.keys().filter((key, at) => values[at] !== plain.get(key)).length;
    expect([differences, large.size, values.length]).toEqual([0, plain.size, plain.size]);
  }
});

it('spreads consecutive keys, so that no Map grows large', () => {
  const large = new LargeMap<true>();
  for (let at = 0; at < 100_000; at++) large.set(`user/${String(at)}`, true);
  const keys = vi.spyOn(Map.prototype, 'keys');
  large.keys();
  const [first, ...others] = (keys.mock.contexts as Map<string, true>[]).map(({ size }) => size);
  keys.mockRestore();
  expect(first).toBe(16_384);
  expect(Math.max(...others)).toBeLessThan(2_000);
});
