import { createMemoryLog } from '@quorate/durable-log';
import { openDecisions } from '@quorate/paxos-core';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';

/** `b` and `c` decide while `a` is down. Then `a` starts, and `c` answers only after `delayMs`. */
async function afterMissedDecision(delayMs: number) {
  const runtime = createVirtualRuntime({ seed: 1 });
  const network = createMemoryNetwork({ runtime, latencyMs: 2 });
  const slow = { delayMs: 0, answers: 0 };
  const run = async <T>(promise: Promise<T>): Promise<T> => {
    let isOver = false;
    const [result] = await Promise.all([
      promise.finally(() => (isOver = true)),
      runtime.runUntil(() => isOver),
    ]);
    return result;
  };
  const start = async (id: string) => {
    const transport = createTransport(network.link(id), { runtime });
    const respond = transport.respond.bind(transport);
    if (id === 'c') {
      transport.respond = (channel, handle) =>
        respond(channel, async (request) => {
          await sleep(runtime, slow.delayMs);
          slow.answers++;
          return handle(request);
        });
    }
    const decisions = await openDecisions({ transport, storage: createMemoryLog(), voters: ['a', 'b', 'c'] });
    await transport.start();
    return decisions;
  };
  const [b, c] = await run(Promise.all([start('b'), start('c')]));
  await run(b.decide('migration', Buffer.from('done')));
  await runtime.advance(2_000);
  const nodes = { a: await run(start('a')), b, c };
  await runtime.advance(100);
  Object.assign(slow, { delayMs, answers: 0 });
  const chosen = async (id: keyof typeof nodes, instance = 'migration', timeoutMs = 5_000) => {
    const value = await run(nodes[id].chosen(instance, { timeoutMs }));
    return value && Buffer.from(value).toString();
  };
  return { network, slow, chosen };
}

it.each([0, 3_000])('every node learns the value, if the last answer takes %i ms', async (delayMs) => {
  const { chosen } = await afterMissedDecision(delayMs);
  expect([await chosen('a'), await chosen('b'), await chosen('c')]).toEqual(['done', 'done', 'done']);
  expect(await chosen('a', 'migration', Number.MAX_SAFE_INTEGER)).toBe('done');
});

it('waits neither for an answer that cannot matter, nor beyond its time limit', async () => {
  const { chosen, slow } = await afterMissedDecision(3_000);
  expect(await chosen('a', 'open question')).toBeUndefined();
  expect(await chosen('a', 'migration', 500)).toBeUndefined();
  expect(slow.answers).toBe(0);
});

it('answers undefined without a majority', async () => {
  const { chosen, network } = await afterMissedDecision(0);
  for (const other of ['a', 'c']) network.sever('b', other);
  expect(await chosen('b')).toBeUndefined();
});
