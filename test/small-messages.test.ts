// Every package that runs on a transport keeps to its maxPayload, or refuses it at the start.
import type { Participant } from '@quorate/atomic-commit';
import { remoteParticipant, serveParticipant } from '@quorate/atomic-commit/transport';
import { broadcastBackend } from '@quorate/config-and-naming/broadcast';
import { createMemoryLog } from '@quorate/durable-log';
import { openDecisions } from '@quorate/paxos-core';
import { founding } from '@quorate/replicated-log';
import { describe, expect, it } from 'vitest';
import { virtualGroup } from '../packages/replication-adapters/test/virtual-group.js';
import { cores, logGroup, virtualNetwork } from './log-group.js';

const link = { maxPayload: 4_097 };
const keys = Array.from({ length: 40 }, (_, n) => `${String(n).padStart(3, '0')}${'k'.repeat(200)}`);
const value = '"é'.repeat(70);

describe.each(cores)('$name', (core) => {
  const founders = founding(['a', 'b', 'c']);

  it('brings a follower that was away up to date', async () => {
    const group = logGroup(core, link);
    await group.start(founders, 'a', 'b', 'c');
    await group.put('a', 'first', value);
    await group.stop('c');
    for (const key of keys) await group.put('a', key, value);
    await group.start(founders, 'c');
    await group.put('c', 'last', value);
    for (const key of keys) expect(await group.get('c', key, 'stale')).toBe(value);
  });

  it('refuses a link that carries no command', async () => {
    await expect(logGroup(core, { maxPayload: 1_400 }).start(founders, 'a')).rejects.toThrow(
      /maxPayload.*2081.*1400/,
    );
  });
});

it.each(['primary', 'quorum', 'multi-primary', 'causal'])(
  'the mode %s brings a node that was away up to date',
  async (mode) => {
    const group = await virtualGroup(
      { mode, ...(/quorum|multi/.test(mode) && { antiEntropyMs: 1_000 }) },
      undefined,
      { maxPayload: 1_024 },
    );
    await group.write('a', 'first', value);
    await group.stop('c');
    for (const key of keys) await group.write('a', key, value);
    await group.start('c');
    await group.runtime.advance(5_000);
    for (const key of keys) expect(await group.disk('c').get(key)).toBeDefined();
  },
);

it('replicas forget many deletions at once', async () => {
  const group = await virtualGroup(
    { mode: 'quorum', keepDeletionsMs: 4_000, antiEntropyMs: 1_000 },
    undefined,
    link,
  );
  await group.settled(
    Promise.all(
      keys.map((key) =>
        group
          .at('a')
          .write(key, 1)
          .then(() => group.at('a').delete(key)),
      ),
    ),
  );
  await group.runtime.advance(15_000);
  expect(group.errors).toEqual([]);
  for (const key of keys) expect((await group.disk('b').get(key))?.value).toBeUndefined();
});

it('replicas refuse a link over which they could not compare their copies', async () => {
  await expect(virtualGroup({ mode: 'quorum' }, undefined, { maxPayload: 1_000 })).rejects.toThrow(
    /maxPayload.*1024/,
  );
});

it('broadcast configuration reaches a node that comes later', async () => {
  const { runtime, settled, transportOf } = virtualNetwork(link);
  const [a, b] = [transportOf('a'), transportOf('b')];
  await using first = broadcastBackend(a);
  await a.start();
  for (const key of keys) await settled(first.publish([{ key, value }]));
  await using second = broadcastBackend(b);
  await b.start();
  await runtime.advance(3_000);
  expect((await second.get('')).entries.map(({ key }) => key)).toEqual(keys);
});

it('a served participant lists all its prepared branches', async () => {
  const { runtime, settled, transportOf } = virtualNetwork(link);
  const [a, b] = [transportOf('a'), transportOf('b')];
  const ids = Array.from({ length: 900 }, (_, n) => `quorate/bank/1-${String(n)}`);
  const participant: Participant = {
    name: 'stock',
    inDoubt: (prefix) => Promise.resolve(ids.filter((id) => id.startsWith(prefix))),
    begin: () => expect.unreachable(),
    finish: () => expect.unreachable(),
  };
  serveParticipant(b, { participant, operations: {} });
  await Promise.all([a.start(), b.start()]);
  await runtime.advance(100);
  const remote = remoteParticipant(a, { name: 'stock', node: 'b' });
  expect(await settled(remote.inDoubt('quorate/bank/'))).toEqual([...ids].sort());
});

it('a single decision refuses a value that no answer could carry, and stays open', async () => {
  const { settled, transportOf } = virtualNetwork(link);
  const transport = transportOf('a');
  await using decisions = await openDecisions({ transport, storage: createMemoryLog(), voters: ['a'] });
  await transport.start();
  await expect(settled(decisions.decide('x', new Uint8Array(4_088)))).rejects.toThrow(/maxPayload.*4088/);
  expect(await settled(decisions.decide('x', new Uint8Array(4_000)))).toHaveLength(4_000);
});
