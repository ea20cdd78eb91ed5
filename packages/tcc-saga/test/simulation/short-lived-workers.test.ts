// A serverless function makes a new worker for each drain. A limit must keep no slots for those that have closed.
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it.each([
  ['a queue', {}],
  ['a key', { key: () => 'tenant' }],
])('each new worker gets the whole rate of %s', async (_, keyed) => {
  const runtime = createVirtualRuntime();
  const db = memoryStore({ runtime });
  let runs = 0;
  const task = defineTask('call', () => runs++, { rateLimit: { limit: 4, perMs: 3_000, ...keyed } });
  const totals: number[] = [];
  for (let call = 0; call < 40 && runs < 12; call++) {
    const worker = createCoordinator({ db, runtime, definitions: [task] });
    if (call === 0)
      await taskClient(worker, task).beginMany(Array.from({ length: 12 }, () => ({ input: null })));
    const { nextDueAt } = await worker.drain({ timeoutMs: 20_000 });
    await worker.close();
    totals.push(runs);
    if (nextDueAt !== undefined) await runtime.advance(nextDueAt.getTime() - runtime.now() + 100);
  }
  expect(totals).toEqual([4, 8, 12]);
});
