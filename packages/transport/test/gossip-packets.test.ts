import * as fc from 'fast-check';
import { MalformedBytesError } from '@quorate/runtime/bytes';
import { systemRuntime } from '@quorate/runtime';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { type Body, type Packet, PacketWriter, readPacket, type Sender } from '../src/gossip/packets.js';
import type { GossipRecord } from '../src/gossip/records.js';
import { Seal } from '../src/gossip/seal.js';

const sender: Sender = { cluster: 'shop', name: 'orders-1', life: 7, published: 300 };
const records: readonly GossipRecord[] = [
  { kind: 'member', name: 'orders-1', address: '10.0.0.1:7946', incarnation: 3, state: 'alive', accuser: '' },
  {
    kind: 'member',
    name: 'stock',
    address: '[::1]:7946',
    incarnation: 0,
    state: 'suspect',
    accuser: 'orders-1',
  },
  { kind: 'member', name: 'old', address: '10.0.0.3:7946', incarnation: 1, state: 'left', accuser: '' },
  { kind: 'value', name: 'stock', topic: 'tcp', version: 2, text: '10.0.0.2:7000' },
  { kind: 'value', name: 'stock', topic: 'http', version: 3, text: undefined },
];
const bodies: readonly Body[] = [
  { kind: 'ping', id: 1, name: 'stock' },
  { kind: 'ack', id: 2 },
  { kind: 'ping-request', id: 3, name: 'stock', address: '10.0.0.2:7946' },
  { kind: 'nack', id: 4 },
  { kind: 'gossip' },
  { kind: 'compare', digest: 0xfedcba98 },
  { kind: 'state', wanted: true },
  { kind: 'broadcast', number: 300, payload: new Uint8Array([1, 2, 3]) },
  { kind: 'repeat', from: 5, until: 9 },
  { kind: 'forgotten', before: 200 },
];

function encode({ sender: from, body, records: carried }: Packet, maxBytes = 1_400): Uint8Array {
  const writer = new PacketWriter(from, body, maxBytes);
  for (const record of carried) writer.add(record);
  return writer.finish();
}

describe('packets of gossip', () => {
  it('keep their format', () => {
    const golden = new URL('golden/gossip-v1.json', import.meta.url);
    const expected = JSON.parse(readFileSync(golden, 'utf8')) as Record<string, string>;
    const packets = bodies.map((body) => ({ sender, body, records }));
    expect(
      Object.fromEntries(packets.map((one) => [one.body.kind, Buffer.from(encode(one)).toString('hex')])),
    ).toEqual(expected);
    for (const packet of packets) expect(readPacket(encode(packet))).toEqual(packet);
  });

  it('take as many records as fit', () => {
    const [record] = records;
    if (record === undefined) throw new Error('no record');
    const writer = new PacketWriter(sender, { kind: 'gossip' }, 100);
    while (writer.add(record));
    const { length } = writer.finish();
    expect(length).toBeLessThanOrEqual(100);
    expect(writer.records).toBeGreaterThan(1);
  });

  it('are refused with a typed error for any other bytes', async () => {
    await fc.assert(
      fc.property(fc.constantFrom(...bodies), fc.nat(), fc.nat(255), fc.nat(), (body, at, value, cut) => {
        const bytes = encode({ sender, body, records });
        bytes[at % bytes.length] = value;
        try {
          readPacket(bytes.subarray(0, cut % (bytes.length + 1)));
        } catch (error) {
          expect(error).toBeInstanceOf(MalformedBytesError);
        }
      }),
      { numRuns: 5_000 },
    );
  });
});

describe('sealed packets', () => {
  const secret = (letter: string): Uint8Array => Buffer.from(letter.repeat(16));
  const seal = (secrets: readonly Uint8Array[], cluster = 'shop'): Seal =>
    new Seal(secrets, cluster, systemRuntime);
  const bytes = new Uint8Array([1, 2, 3]);

  it('are opened with any of the secrets, so that they can be replaced one node after the other', () => {
    const [old, next] = [secret('a'), secret('b')];
    const steps = [[old], [old, next], [next, old], [next]].map((secrets) => seal(secrets));
    for (const [at, one] of steps.entries()) {
      const after = steps[at + 1] ?? one;
      expect(after.open(one.close(bytes))).toEqual(Buffer.from(bytes));
      expect(one.open(after.close(bytes))).toEqual(Buffer.from(bytes));
    }
    expect(steps[0]?.open(steps[3]?.close(bytes) ?? bytes)).toBeUndefined();
  });

  it('are refused if a bit or the cluster differs, or if they are too short', () => {
    const one = seal([secret('a')]);
    const sealed = one.close(bytes);
    expect(seal([secret('a')], 'other').open(sealed)).toBeUndefined();
    for (let bit = 0; bit < sealed.length * 8; bit++) {
      const flipped = new Uint8Array(sealed);
      flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(one.open(flipped)).toBeUndefined();
    }
    for (let size = 0; size < sealed.length; size++)
      expect(one.open(sealed.subarray(0, size))).toBeUndefined();
  });
});
