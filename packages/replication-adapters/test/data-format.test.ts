import { readFileSync } from 'node:fs';
import { memoryStore } from '@quorate/replication-adapters';
import type { Transport } from '@quorate/transport';
import { describe, expect, it } from 'vitest';
import { decodeChange, encodeChange } from '../src/core/causal.js';
import { formatPlace, parsePlace } from '../src/core/data-tokens.js';
import { decodeHandshake, type Handshake } from '../src/core/lineage.js';
import { chain, continues, expiryOf, follows, START } from '../src/core/position.js';
import { transactionRequest } from '../src/core/transactions.js';
import { decodeVersion, encodeVersion } from '../src/core/versions.js';
import { dataGroup } from './data-group.js';

describe.each(['primary', 'quorum', 'causal'] as const)('a group in the mode %s', (mode) => {
  it('takes a key that expires, through a restart and a new disk while a member is down', async () => {
    const { at, settled, runtime, stop, restart } = await dataGroup(mode);
    await settled(at('a').write('plain', 1));
    await stop('c');
    await restart('a');
    await settled(at('a').write('session', 1, { ttlMs: 60_000, timeoutMs: 30_000 }));
    if (mode !== 'causal') return;
    await restart('b', memoryStore());
    await runtime.advance(3_000);
    await settled(at('b').write('session', 2, { ttlMs: 60_000 }));
  });

  it('sends and stores the level, without which 1.6.0 refuses expiry and transactions', async () => {
    const sent: Handshake[] = [];
    const { at, settled, runtime, stores } = await dataGroup(mode, {
      transport(transport) {
        const request = transport.request.bind(transport);
        const noting: Transport['request'] = (to, channel, body, options) => {
          if (channel.endsWith('/hello')) sent.push(decodeHandshake(body));
          return request(to, channel, body, options);
        };
        return Object.assign(transport, { request: noting });
      },
    });
    await settled(at('a').write('plain', 1));
    await runtime.advance(300);
    expect(new Set(sent.map(({ reads }) => reads))).toEqual(new Set([2]));
    for (const store of stores.values())
      expect(JSON.parse((await store.load()).notes)).toMatchObject({ lineage: { level: 2 } });
  });
});

it('reads and writes the records, messages and tokens of the golden file', () => {
  const golden = JSON.parse(readFileSync(new URL('golden/data-v1.json', import.meta.url), 'utf8')) as Record<
    string,
    string
  >;
  const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex');
  const bytesOf = (name: string) => new Uint8Array(Buffer.from(golden[name] ?? '', 'hex'));
  const [value, expiresAtMs, at] = [
    Buffer.of(49),
    1_800_000_060_000,
    { wall: 1_800_000_000_000, logical: 2, node: 'a/disk' },
  ];
  const entry = chain(START, { epoch: 3, atMs: at.wall, key: 'x', value, expiresAtMs, continues: true });
  const steps = [
    { key: 'x', value, ifVersion: { epoch: 3, seq: 7 }, expiry: { ttlMs: 60_000 }, checks: false },
    { key: 'y', value: undefined, ifVersion: null, expiry: undefined, checks: true },
    { key: 'z', value, ifVersion: undefined, expiry: { atMs: expiresAtMs }, checks: false },
  ];
  const version = { atMs: at.wall, logical: 2, value, expiresAtMs };
  const [expiring, expired] = [
    { at, counter: 5, value, expiresAtMs },
    { at, counter: 6, value: undefined, expired: at },
  ];
  const place = { history: 'origin', seq: 7, text: '3' };
  const written = {
    hash: entry.hash,
    transaction: hex(transactionRequest.encode({ steps, ack: 'sync' })),
    version: hex(encodeVersion(version)),
    expiring: hex(encodeChange(expiring)),
    expired: hex(encodeChange(expired)),
    token: formatPlace('after', 's/', place),
  };
  expect(written).toEqual(golden);
  expect([follows(START, entry), expiryOf(entry), continues(entry)]).toEqual([true, expiresAtMs, true]);
  expect(follows(START, { ...entry, hash: entry.hash.slice(0, -1) })).toBe(false);
  expect(transactionRequest.decode(bytesOf('transaction'))).toEqual({
    steps: steps.map((step) => ({ ...step, value: step.value && Buffer.from(step.value) })),
    ack: 'sync',
  });
  expect(decodeVersion(bytesOf('version'))).toEqual(version);
  expect([decodeChange(bytesOf('expiring')), decodeChange(bytesOf('expired'))]).toEqual([expiring, expired]);
  expect(parsePlace('after', 's/', golden['token'])).toEqual(place);
});
