import { createMemoryLog, createMemoryMedium, type MemoryMedium } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { type ConsensusOptions, replicate, type Replicated } from '@quorate/replication-adapters';
import { recoverLog, startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';

type Log = ConsensusOptions<number>['log'];

it('has one order of all writes over a replicated log, with the same calls as the other modes', async () => {
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const settled = async <T>(promise: Promise<T>): Promise<T> => {
    let done = false;
    const end = (): void => {
      done = true;
    };
    promise.then(end, end);
    await runtime.runUntil(() => done);
    return promise;
  };
  const voters = ['a', 'b', 'c'];
  const logs = await settled(
    Promise.all(
      voters.map(async (id) => {
        const transport = createTransport(network.link(id), { runtime });
        const log = await startNode({
          core: (recovered, seed) =>
            createRaft({ id, membership: { voters, learners: [] }, recovered, seed }),
          codec: raftCodec({ group: 'kv' }),
          transport,
          storage: createMemoryLog(),
          stateMachine: new KvMachine(),
        });
        await transport.start();
        return log;
      }),
    ),
  );
  const nodes: Replicated<number>[] = [];
  for (const log of logs)
    nodes.push(await replicate<number>({ mode: 'consensus', log, originInTokens: false }));
  const [one, two] = nodes as [Replicated<number>, Replicated<number>];

  const first = await settled(one.write('x', 1, { ifVersion: null }));
  expect(await settled(two.read('x', { level: { atLeast: first.token } }))).toEqual({
    value: 1,
    version: first.version,
    token: first.token,
  });
  await settled(two.write('x', 2, { ifVersion: first.version }));
  for (const ifVersion of [first.version, null]) {
    await expect(settled(one.write('x', 3, { ifVersion }))).rejects.toMatchObject({
      code: 'VERSION_CONFLICT',
      definite: true,
    });
  }
  const deleted = await settled(one.delete('x'));
  expect(await settled(two.read('x', { level: { atLeast: deleted.token } }))).toMatchObject({
    value: undefined,
    version: null,
  });
  await settled(two.write('x', 4, { ifVersion: null }));
  expect((await settled(one.read('x', { level: 'newest' }))).value).toBe(4);
  // A read of an older key must not shrink the token.
  const later = await settled(one.write('y', 1));
  const older = await settled(two.read('x', { level: { atLeast: later.token } }));
  expect(older.token).toBe(later.token);
  expect(Number(older.version)).toBeLessThan(Number(later.version));
  // By default the origin is in tokens. Every node reads both forms, and refuses another origin.
  const naming = await replicate<number>({
    mode: 'consensus',
    log: logs[0] as Log,
    runtime,
  });
  const named = await settled(naming.write('y', 2, { ifVersion: later.version }));
  expect([later.token, named.token]).toEqual([
    expect.stringMatching(/^\d+$/),
    expect.stringMatching(/^\d+@/),
  ]);
  expect((await settled(two.read('y', { level: { atLeast: named.token } }))).value).toBe(2);
  expect(await settled(naming.read('y', { level: { atLeast: later.token } }))).toEqual({
    value: 2,
    version: named.version,
    token: named.token,
  });
  await expect(
    settled(two.read('y', { level: { atLeast: `${later.token}@another` } })),
  ).rejects.toMatchObject({ code: 'TOKEN_LOST' });
  await settled(two.write('y', 3, { ifVersion: named.version }));
  expect(one.health().status).toBe('working');
  await expect(one.write('x', 5, { ack: 'async' })).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  await expect(one.read('x', { level: { atLeast: '1.2' } })).rejects.toMatchObject({ code: 'INVALID_TOKEN' });
  await settled(Promise.all(logs.map((log) => log.close())));
  expect(one.health().status).toBe('stalled');
});

it('refuses the tokens of a log after recoverLog has continued it', async () => {
  const open = async (medium: MemoryMedium) => {
    const transport = createTransport(createMemoryNetwork().link('a'));
    const log = await startNode({
      core: (recovered, seed) =>
        createRaft({ id: 'a', membership: { voters: ['a'], learners: [] }, recovered, seed }),
      codec: raftCodec({ group: 'kv' }),
      transport,
      storage: createMemoryLog({ medium }),
      stateMachine: new KvMachine(),
      tickMs: 1,
    });
    return { log, node: await replicate<number>({ mode: 'consensus', log, originInTokens: true }) };
  };
  const call = { timeoutMs: 60_000 };
  const [from, to] = [createMemoryMedium(), createMemoryMedium()];
  const before = await open(from);
  const { token } = await before.node.write('x', 1, call);
  await before.log.close();
  await recoverLog(createMemoryLog({ medium: from }), createMemoryLog({ medium: to }), 'a');
  const { log, node } = await open(to);
  const written = await node.write('y', 2, call);
  await expect(node.read('x', { level: { atLeast: token } })).rejects.toMatchObject({ code: 'TOKEN_LOST' });
  expect((await node.read('x', { level: { atLeast: written.token } })).value).toBe(1);
  await log.close();
});
