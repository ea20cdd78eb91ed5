import { expect, it } from 'vitest';
import { SortedKeys } from '../src/collections/sorted-keys.js';

it('lists what a filter of all keys would, while runs split and vanish', () => {
  const keys = Array.from(
    { length: 3_000 },
    (_, n) => `${'aż\u{1f600}'.charAt(n % 4)}${(n * 7_919) % 2_500}`,
  );
  const [sorted, model] = [new SortedKeys(keys), new Set(keys)];
  const compare = () => {
    for (const prefix of ['', 'a', 'a1', 'a12', 'b', 'ż', 'ż249', '\uffff'])
      expect(sorted.withPrefix(prefix)).toEqual([...model].filter((key) => key.startsWith(prefix)).sort());
  };
  compare();
  for (const prefix of ['a1', 'none', 'ż', '']) {
    for (const key of [prefix, ...keys.filter((one) => one.startsWith(prefix))]) {
      sorted.delete(key);
      model.delete(key);
    }
    for (const key of ['a1', 'a1', '']) {
      sorted.add(key);
      model.add(key);
    }
    compare();
  }
});
