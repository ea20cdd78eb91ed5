import { createRing, decodeRing, ownedRanges } from '@quorate/hash-ring';
import { createMaglev } from '@quorate/hash-ring/maglev';
import { expect, it } from 'vitest';

const NODES = ['a', 'b', 'c'];

it('refuses a misspelled option, which would give other owners', () => {
  const ring = createRing(NODES);
  expect(() => ownedRanges(ring, 'a', { replica: 2 } as object)).toThrow('did you mean replicas?');
  expect(() => ring.pick('key', 2, { distinctZone: true } as object)).toThrow('did you mean distinctZones?');
  expect(() => createRing(NODES, { sed: 7 } as object)).toThrow('did you mean seed?');
});

it('takes a placement for its settings', () => {
  const ring = createRing(NODES, { seed: 7, pointsPerWeight: 10 });
  expect(createRing(NODES, ring).checksum).toBe(ring.checksum);
  expect(decodeRing(ring.toBytes(), ring).checksum).toBe(ring.checksum);
  expect(createMaglev(NODES, ring).tokenSpace).toBe(ring.tokenSpace);
});
