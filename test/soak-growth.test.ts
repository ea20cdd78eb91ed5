import { expect, it } from 'vitest';
import { trendOf } from './soak/growth.js';

it.each([
  ['a leak', (n: number) => n, true],
  ['a leak beneath a sawtooth', (n: number) => n + (n % 5) * 1_000, true],
  ['a sawtooth', (n: number) => (n % 5) * 1_000, false],
  ['a cache that fills', (n: number) => Math.min(n, 20) * 100, false],
  ['a file that is extended once', (n: number) => (n < 30 ? 0 : 4_000), false],
  ['a rise within the noise', (n: number) => n / 10, false],
])('the soak judges %s', (_, sample, isGrowing) => {
  expect(
    trendOf(
      Array.from({ length: 40 }, (_, n) => sample(n)),
      2,
    ).isGrowing,
  ).toBe(isGrowing);
});
