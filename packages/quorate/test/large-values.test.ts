// A value that is far too large is refused after a part of it has been read, and whatever fits a limit is taken.
import { exceedsAsJson, ValueCodec } from '@quorate/runtime/internal';
import * as fc from 'fast-check';
import { SuperJSON } from 'superjson';
import { expect, it } from 'vitest';

const codec = new ValueCodec(new SuperJSON());

const bytes = fc.uint8Array({ max: 9 });
const same = () => ({ toJSON: () => 1, hidden: 'x'.repeat(99) });
const { value } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { depthSize: 'small' },
    fc.constantFrom(0, '', null, undefined, NaN, true, Symbol.iterator, Number, new Date(0), Object('boxed')),
    fc.string({ unit: 'binary' }),
    bytes,
    bytes.map((one) => Buffer.from(one)),
    bytes.map((one) => new Float64Array(one)),
    bytes.map((one) => Uint8Array.from(one).buffer),
    bytes.map((one) => Object.assign(Buffer.from(one), { toJSON: () => 1 })),
    fc.nat(20).map((length) => new Set(Array.from({ length }, same))),
    fc.array(tie('value')),
    fc.array(tie('value')).map((members) => new Set(members)),
    fc
      .array(fc.tuple(fc.oneof(fc.string(), fc.nat().map(same)), tie('value')))
      .map((entries) => new Map(entries)),
    fc.dictionary(fc.string(), tie('value')),
  ),
}));

it('a value fits a limit of exactly its size, and no smaller one', async () => {
  await fc.assert(
    fc.property(value, (member) => {
      const encoded = codec.encode('input', [member]);
      const size = Buffer.byteLength(encoded.text);
      expect(codec.encode('input', [member], size)).toEqual(encoded);
      expect(() => codec.encode('input', [member], size - 1)).toThrow(`at most ${size - 1} bytes`);
      expect(exceedsAsJson([member], Buffer.byteLength(JSON.stringify([member])))).toBe(false);
    }),
    { numRuns: 500 },
  );
});

it('measuring a value calls none of its getters', () => {
  let reads = 0;
  const order = {
    get number() {
      return ++reads;
    },
    file: Buffer.alloc(100),
  };
  expect([100, 1_000].map((limit) => exceedsAsJson({ order }, limit))).toEqual([true, false]);
  expect(reads).toBe(0);
});

it('a value that contains itself is not called too large', () => {
  const circle: Record<string, unknown> = { text: 'x'.repeat(400) };
  circle['self'] = circle;
  expect([1_000, 1e9].map((limit) => exceedsAsJson(circle, limit))).toEqual([false, false]);
  expect(() => codec.encode('input', circle, 1_000)).toThrow('it contains itself');
});
