import { checkCodec, parts, plain } from '@quorate/consensus-simulation';
import { paxosCodec, type PaxosMessage } from '@quorate/paxos-core';
import * as fc from 'fast-check';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';

const codec = paxosCodec({ group: 'orders' });
const { number, id, bytes, entries } = parts;
const ids = fc.array(id, { maxLength: 4 });

/** An arbitrary message of one type, whose other fields are given. */
function of<T extends PaxosMessage['type']>(
  type: T,
  fields: Record<Exclude<keyof Extract<PaxosMessage, { type: T }>, 'type' | 'ballot'>, fc.Arbitrary<unknown>>,
): fc.Arbitrary<PaxosMessage> {
  return fc
    .record({ type: fc.constant(type), ballot: number, ...fields })
    .map((one: Record<string, unknown>) =>
      Object.fromEntries(Object.entries(one).filter(([, value]) => value !== undefined)),
    )
    .map((one) => one as unknown as PaxosMessage);
}

/** Fields that are left out where they are not set. */
const quorums = fc.option(id, { nil: undefined });
const position = { last: number, lastBallot: number, commit: number };
const message = fc.oneof(
  of('poll', {}),
  of('poll-reply', { led: fc.boolean(), commit: number }),
  of('prepare', { transfer: fc.boolean(), quorums }),
  of('promised', { accepted: number, ...position }),
  of('refused', { led: fc.boolean() }),
  of('fetch', { undecided: fc.boolean(), ...position }),
  number.chain((prevIndex) => {
    const behind = {
      prevIndex: fc.constant(prevIndex),
      prevBallot: number,
      commit: number,
      entries: entries(prevIndex),
    };
    return fc.oneof(of('fetched', behind), of('accept', { base: number, ...behind, quorums }));
  }),
  of('accepted', { match: number }),
  of('heartbeat', { base: number, commit: number, round: number, quorums }),
  of('heartbeat-reply', { round: number, priority: fc.option(number, { nil: undefined }) }),
  of('resign', {}),
  of('snapshot', { meta: fc.record({ index: number, term: number, membership: bytes }) }),
  of('take-over', {}),
  ids.chain((list) =>
    of('forward', {
      incarnation: fc.maxSafeInteger(),
      sequence: number,
      ids: fc.constant(list),
      commands: fc.tuple(...list.map(() => bytes)),
    }),
  ),
  of('forward-refused', { ids, reason: fc.constantFrom('queue-full', 'transferring', 'too-large') }),
  of('read-request', { id }),
  of('read-reply', { id, index: number }),
);

describe('paxos messages as bytes', () => {
  it('come back as they were, and are refused when they are not what was written', async () => {
    await checkCodec(codec, message);
  });

  it('of another group or protocol are refused by name', () => {
    const encoded = codec.encode({ type: 'poll', ballot: 1 });
    expect(() => paxosCodec({ group: 'payments' }).decode(encoded)).toThrow(
      'a paxos message of another group',
    );
    expect(() => codec.decode(encoded.with(0, 0x5a))).toThrow('a message of another protocol than paxos');
  });

  it('of version 1 stay readable for ever', () => {
    const golden = JSON.parse(readFileSync(join(import.meta.dirname, 'golden/messages-v1.json'), 'utf8')) as {
      hex: string;
      message: { type: string };
    }[];
    expect(new Set(golden.map(({ message: { type } }) => type)).size).toBe(18);
    for (const { hex, message: expected } of golden) {
      const decoded = codec.decode(Buffer.from(hex, 'hex'));
      expect(plain(decoded)).toEqual(expected);
      expect(Buffer.from(codec.encode(decoded)).toString('hex')).toBe(hex);
    }
  });
});
