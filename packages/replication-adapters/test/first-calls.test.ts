import { createRing } from '@quorate/hash-ring';
import { memoryStore, replicate } from '@quorate/replication-adapters';
import { errorCode } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';

const members = ['a', 'b', 'c'];
const placement = (ids: readonly string[]) => createRing(ids.map((id) => ({ id })));

it.each([{}, { r: 1, w: 3 }, { n: 1, placement }])(
  'lets the first calls of a quorum wait for members that have not connected yet: %o',
  async (options) => {
    const runtime = createVirtualRuntime();
    const network = createMemoryNetwork({ runtime, latencyMs: 1 });
    const start = (id: string) => {
      const transport = createTransport(network.link(id), { runtime });
      return replicate({ mode: 'quorum', members, store: memoryStore(), transport, ...options });
    };
    const first = await start('a');
    const keys = Array.from({ length: 10 }, (_, n) => `key ${String(n)}`);
    const outcomes = [
      ...keys.map((key) => first.write(key, 1, { timeoutMs: 30_000 })),
      ...keys.map((key) => first.read(key, { level: 'newest', timeoutMs: 30_000 })),
    ].map((call) => call.then(() => 'done', errorCode));
    const impatient = Promise.all(keys.map((key) => first.write(key, 1, { timeoutMs: 500 }))).catch(
      errorCode,
    );
    await runtime.advance(1_000);
    expect(await impatient).toMatch(/^(?:NOT_CONFIRMED|UNKNOWN_OUTCOME)$/);
    await Promise.all([start('b'), start('c')]);
    await runtime.advance(3_000);
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['done']));
  },
);
