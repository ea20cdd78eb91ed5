import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { YoungMap } from '../src/collections/young-map.js';

it('behaves like a Map, also after it has copied itself', async () => {
  const steps = fc.array(fc.tuple(fc.boolean(), fc.nat(20)), { minLength: 600, maxLength: 600 });
  await fc.assert(
    fc.property(steps, (all) => {
      const [young, plain] = [new YoungMap<number, number>(), new Map<number, number>()];
      for (const [at, [isSet, key]] of all.entries()) {
        for (const map of [young, plain])
          if (isSet) map.set(key, at);
          else map.delete(key);
        expect([young.size, young.has(key), young.get(key), young.values()]).toEqual([
          plain.size,
          plain.has(key),
          plain.get(key),
          [...plain.values()],
        ]);
      }
    }),
    { numRuns: 5 },
  );
});
