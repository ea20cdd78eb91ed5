// @tier slow
import { createMaglev } from '@quorate/hash-ring/maglev';
import { expect, it } from 'vitest';

it('Maglev has the ends of its ranges where its slots end, also in tables whose products exceed 53 bits', () => {
  for (const tableSize of [2, 65_537, 16_777_213]) {
    const maglev = createMaglev(['a', 'b', 'c'].slice(0, tableSize), { tableSize });
    const ends = maglev.rangeEnds();
    const slotOf = (token: number): number => Number((BigInt(token) * BigInt(tableSize)) >> 32n);
    const check = (slot: number): void => {
      const end = ends[slot] ?? -1;
      expect(slotOf(end)).toBe(slot);
      if (slot < tableSize - 1) expect(slotOf(end + 1)).toBe(slot + 1);
    };
    for (let slot = 0; slot < tableSize; slot += Math.ceil(tableSize / 5000)) check(slot);
    check(tableSize - 1);
    // Where quotients of doubles are one off.
    if (tableSize > 2 ** 23) for (const slot of [9_349_800, 11_206_653, 13_063_506, 14_920_359]) check(slot);
    expect(ends.at(-1)).toBe(2 ** 32 - 1);
  }
});
