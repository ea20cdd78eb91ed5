import { expect, it } from 'vitest';
import { seededRandom } from '../src/index.js';
import { compareUtf8, SortedSet } from '../src/collections/sorted-set.js';

it('agrees with a sorted list through additions and removals', () => {
  const random = seededRandom(1);
  const [set, model] = [new SortedSet<number>((a, b) => a - b), new Set<number>()];
  for (let step = 0; step < 24_000; step++) {
    const value = Math.floor(random() * 2_000);
    const verb = random() < (step < 6_000 ? 0.9 : 0.01) ? 'add' : 'delete';
    for (const one of [set, model]) one[verb](value);
    if (step % 500 !== 0) continue;
    const sorted = [...model].sort((a, b) => a - b);
    expect([set.first, set.from(value, 700)]).toEqual([
      sorted[0],
      sorted.filter((one) => one >= value).slice(0, 700),
    ]);
  }
});

it('compares a few more values, not ten times as many, in a set of ten times the size', () => {
  const comparisonsAt = (size: number): number => {
    let count = 0;
    const set = new SortedSet<number>((a, b) => (count++, a - b));
    for (let value = 0; value < size; value++) set.add(value);
    count = 0;
    set.from(size / 2, 100);
    set.delete(0);
    return count;
  };
  expect(comparisonsAt(20_000)).toBeLessThanOrEqual(comparisonsAt(2_000) + 10);
});

it('orders texts by their bytes in UTF-8', () => {
  const texts = ['😀', '\uff5e', 'é', '', 'a', 'a😀', 'a😁', 'a\ue000', 'Z'];
  expect([...texts].sort(compareUtf8)).toEqual(
    [...texts].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))),
  );
});
