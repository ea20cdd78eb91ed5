import type { MessageCodec } from '@quorate/replicated-log';
import { MalformedBytesError } from '@quorate/runtime/bytes';
import * as fc from 'fast-check';
import { strict as assert } from 'node:assert';

const RUNS = 1_000;

/** Generators (fast-check) for the parts of consensus messages. */
export const parts = {
  number: fc.nat(2 ** 31 - 1),
  id: fc.string({ minLength: 1, maxLength: 20, unit: 'grapheme-ascii' }),
  bytes: fc.uint8Array({ maxLength: 40 }),
  /** Entries that follow the one at `previous`. */
  entries: (previous: number): fc.Arbitrary<unknown[]> =>
    fc
      .array(
        fc.record(
          {
            term: parts.number,
            kind: fc.constantFrom('command', 'config', 'noop'),
            data: parts.bytes,
            id: parts.id,
          },
          { requiredKeys: ['term', 'kind', 'data'] },
        ),
        { maxLength: 5 },
      )
      .map((entries) => entries.map((entry, at) => ({ ...entry, index: previous + 1 + at }))),
};

/**
 * Checks that messages survive encoding and decoding, and that random, truncated or altered bytes are either decoded or
 * refused with `MalformedBytesError`.
 */
export async function checkCodec<M>(codec: MessageCodec<M>, message: fc.Arbitrary<M>): Promise<void> {
  const refusedOrRead = (bytes: Uint8Array): void => {
    try {
      codec.decode(bytes);
    } catch (error) {
      assert.ok(error instanceof MalformedBytesError, String(error));
    }
  };
  await fc.assert(
    fc.property(message, fc.nat(), fc.nat(255), (one, at, value) => {
      const bytes = codec.encode(one);
      assert.deepEqual(plain(codec.decode(bytes)), plain(one));
      refusedOrRead(bytes.subarray(0, at % bytes.length));
      bytes[at % bytes.length] = value;
      refusedOrRead(bytes);
    }),
    { numRuns: RUNS },
  );
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), refusedOrRead), { numRuns: RUNS });
}

/** A message with arrays of numbers for bytes, so that it compares by value and can be written as JSON. */
export function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return [...value];
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, plain(part)]));
}
