// @tier slow
import { createLogTransactions, LogMachine, type LogTransactions } from '@quorate/atomic-commit/ordered-log';
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import type { Runtime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it, onTestFinished } from 'vitest';

const sell = (client: LogTransactions) =>
  client.transact(async (tx) => {
    const sold = Number((await tx.get('sold')) ?? 0) + 1;
    tx.put('sold', sold);
    return sold;
  });

/** Three nodes in virtual time, with a client each. `delays` has the timers that the clients have set. */
async function shop(latencyMs: number, { timersFire = true } = {}) {
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime, latencyMs });
  const delays: number[] = [];
  const recording: Runtime = {
    now: () => runtime.now(),
    monotonic: () => runtime.monotonic(),
    random: () => runtime.random(),
    randomBytes: (size) => runtime.randomBytes(size),
    setTimer(delayMs, run) {
      delays.push(delayMs);
      return runtime.setTimer(delayMs, timersFire ? run : () => undefined);
    },
  };
  const finish = async <T>(work: Promise<T>): Promise<T> => {
    let isDone = false;
    void Promise.allSettled([work]).then(() => (isDone = true));
    await runtime.runUntil(() => isDone, 120_000);
    return work;
  };
  const voters = ['a', 'b', 'c'];
  const clients = await Promise.all(
    voters.map(async (id) => {
      const transport = createTransport(network.link(id), { runtime });
      const log = await startNode({
        core: (recovered, seed) => createRaft({ id, membership: { voters, learners: [] }, recovered, seed }),
        codec: raftCodec({ group: 'shop' }),
        transport,
        storage: createMemoryLog(),
        stateMachine: new LogMachine(),
      });
      await transport.start();
      onTestFinished(() => finish(log.close().then(() => transport.close())));
      return createLogTransactions({ log, runtime: recording });
    }),
  );
  for (const client of clients) await finish(sell(client));
  const burst = (each: number) =>
    finish(Promise.all(clients.flatMap((client) => Array.from({ length: each }, () => sell(client)))));
  return { burst, delays };
}

it.each([0.5, 10])(
  '150 orders of one item all commit in few entries, at a latency of %d ms',
  async (latencyMs) => {
    const { burst } = await shop(latencyMs);
    const sales = await burst(50);
    expect(new Set(sales.map(({ result }) => result)).size).toBe(150);
    expect(Math.max(...sales.map(({ index }) => index))).toBeLessThan(150 * 12);
  },
);

it('a transaction never waits unless another on its node is retrying, also after a burst', async () => {
  const { burst, delays } = await shop(1);
  expect(delays).toEqual([]);
  await burst(5);
  expect(delays.splice(0)).not.toEqual([]);
  await burst(1);
  expect(delays).toEqual([]);
});

it('conflicting transactions finish although the timers of their clients stand still', async () => {
  const { burst } = await shop(1, { timersFire: false });
  expect(new Set((await burst(5)).map(({ result }) => result)).size).toBe(15);
});
