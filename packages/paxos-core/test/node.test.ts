import { createMemoryLog } from '@quorate/durable-log';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { founding, startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';

it('names the silent node and the learner that is left when a change of membership times out', async () => {
  const runtime = createVirtualRuntime();
  const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
  const log = await startNode({
    core: (recovered, seed) => createPaxos({ id: 'a', membership: founding(['a']), recovered, seed }),
    codec: paxosCodec({ group: 'kv' }),
    transport,
    storage: createMemoryLog(),
    stateMachine: new KvMachine(),
  });
  await transport.start();
  await runtime.advance(2_000);
  const change = log
    .changeMembership(founding(['a', 'typo']), { timeoutMs: 7_000 })
    .catch((error: unknown) => error);
  await runtime.advance(8_000);
  expect(await change).toMatchObject({
    code: 'UNKNOWN_OUTCOME',
    definite: false,
    message: expect.stringMatching(/no answer from typo.*typo may still be among the learners/) as string,
  });
  expect(log.status().membership).toEqual({ voters: ['a'], learners: ['typo'] });
});
