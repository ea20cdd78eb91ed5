import { MalformedBytesError } from '@quorate/runtime/bytes';
import { zabCodec, type ZabMessage } from '@quorate/zab-core';
import * as fc from 'fast-check';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';

const codec = zabCodec({ group: 'orders' });
const number = fc.nat(2 ** 31 - 1);
const epoch = number;
const id = fc.string({ minLength: 1, maxLength: 20, unit: 'grapheme-ascii' });
const bytes = fc.uint8Array({ maxLength: 40 });
const zxid = fc.record({ epoch: number, counter: number });
const ids = fc.array(id, { maxLength: 4 });
/** Left out where it is not set. */
const quorums = fc.option(id, { nil: undefined });

/** An arbitrary message of one type, whose other fields are given. */
function of<T extends ZabMessage['type']>(
  type: T,
  fields: Record<Exclude<keyof Extract<ZabMessage, { type: T }>, 'type' | 'epoch'>, fc.Arbitrary<unknown>>,
): fc.Arbitrary<ZabMessage> {
  return fc.record({ type: fc.constant(type), epoch, ...fields }).map((one) => one as unknown as ZabMessage);
}

const entry = fc.record(
  { term: number, kind: fc.constantFrom('command', 'config', 'noop'), data: bytes, id },
  { requiredKeys: ['term', 'kind', 'data'] },
);
const message = fc.oneof(
  of('notification', { round: number, ballot: fc.record({ leader: id, last: zxid }), quorums }),
  of('follower-info', { leader: fc.option(id, { nil: undefined }), quorums }),
  of('new-epoch', {}),
  of('ack-epoch', { last: zxid }),
  of('truncate', { last: zxid, to: zxid }),
  of('snapshot', { meta: fc.record({ index: number, term: number, membership: bytes }) }),
  zxid.chain((previous) =>
    of('proposal', {
      previous: fc.constant(previous),
      commit: number,
      entries: fc
        .array(entry, { maxLength: 5 })
        .map((entries) => entries.map((one, at) => ({ ...one, index: previous.counter + 1 + at }))),
    }),
  ),
  of('ack', { last: number }),
  of('commit', { zxid }),
  of('ping', {
    round: number,
    sent: number,
    commit: fc.option(fc.integer({ min: 1, max: 2 ** 31 }), { nil: undefined }),
    quorums,
  }),
  of('pong', { round: number, last: number }),
  of('hand-over', { to: id }),
  ids.chain((list) =>
    of('forward', {
      incarnation: fc.nat(Number.MAX_SAFE_INTEGER),
      sequence: number,
      ids: fc.constant(list),
      commands: fc.tuple(...list.map(() => bytes)),
    }),
  ),
  of('forward-refused', { ids, reason: fc.constantFrom('queue-full', 'transferring', 'too-large') }),
  of('read-request', { id }),
  of('read-reply', { id, index: number }),
);

/** A message with arrays for bytes, so that it compares by value. */
function normal(value: unknown): unknown {
  if (value instanceof Uint8Array) return [...value];
  if (Array.isArray(value)) return value.map(normal);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, normal(part)]));
}

function refusedOrRead(input: Uint8Array): void {
  try {
    codec.decode(input);
  } catch (error) {
    expect(error).toBeInstanceOf(MalformedBytesError);
  }
}

describe('zab messages as bytes', () => {
  it('come back as they were', async () => {
    await fc.assert(
      fc.property(message, (one) => {
        expect(normal(codec.decode(codec.encode(one)))).toEqual(normal(one));
      }),
      { numRuns: 1_000 },
    );
  });

  it('are refused, and nothing else is thrown, when they are garbage or cut or changed', async () => {
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), refusedOrRead));
    await fc.assert(
      fc.property(message, fc.nat(), fc.nat(255), (one, at, value) => {
        const encoded = codec.encode(one);
        refusedOrRead(encoded.subarray(0, at % encoded.length));
        encoded[at % encoded.length] = value;
        refusedOrRead(encoded);
      }),
      { numRuns: 1_000 },
    );
  });

  it('of another group, protocol or version are refused by name', () => {
    const encoded = codec.encode({ type: 'new-epoch', epoch: 1 });
    expect(() => zabCodec({ group: 'payments' }).decode(encoded)).toThrow('a zab message of another group');
    expect(() => codec.decode(encoded.with(0, 1))).toThrow('a message of another protocol than zab');
    expect(() => codec.decode(encoded.with(1, 9))).toThrow('a zab message of an unknown version');
    expect(() => codec.decode(encoded.with(2, 99))).toThrow('a zab message of an unknown type');
  });

  it('with more items than allowed are refused before anything is made of them', () => {
    const small = zabCodec({ group: 'orders', maxItems: 2 });
    const three = codec.encode({
      type: 'forward-refused',
      epoch: 1,
      ids: ['a', 'b', 'c'],
      reason: 'queue-full',
    });
    expect(() => small.decode(three)).toThrow('3 items');
  });

  it('of version 1 stay readable for ever', () => {
    const golden = JSON.parse(readFileSync(join(import.meta.dirname, 'golden/messages-v1.json'), 'utf8')) as {
      hex: string;
      message: unknown;
    }[];
    expect(golden).toHaveLength(16);
    for (const { hex, message: expected } of golden) {
      const decoded = codec.decode(Buffer.from(hex, 'hex'));
      expect(normal(decoded)).toEqual(expected);
      expect(Buffer.from(codec.encode(decoded)).toString('hex')).toBe(hex);
    }
  });
});
