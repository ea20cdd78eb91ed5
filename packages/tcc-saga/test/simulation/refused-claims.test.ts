import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it.each([
  ['no limit', {}, []],
  ['a limit', { limit: { total: 5 } }, ['a', 'b']],
  ['a concurrency', { concurrency: 5 }, ['a', 'b']],
  ['a concurrency for each key', { concurrency: { limit: 5, key: () => 'tenant' } }, []],
])('a worker that can read but not claim is stalled, with %s', async (_, limits, idle) => {
  const runtime = createVirtualRuntime({ seed: 1 });
  const memory = memoryStore({ runtime });
  let isRefusing = false;
  const db = memory.behind(async (what, access) => {
    await sleep(runtime, 20);
    if (isRefusing && what === 'claim') throw new Error('the database is read-only');
    return access();
  });
  const task = defineTask('busy', () => undefined, { localConcurrency: 1, ...limits });
  const definitions = [task, ...idle.map((name) => defineTask(name, () => undefined, limits))];
  const web = createCoordinator({ db: memory, runtime, definitions });
  const worker = createCoordinator({ db, runtime, definitions, onError: () => undefined });
  await taskClient(web, task).beginMany(Array.from({ length: 100 }, () => ({ input: undefined })));
  void worker.start();
  await runtime.advance(500);

  isRefusing = true;
  await runtime.advance(5_000);
  const statuses = new Set<string>();
  for (let sample = 0; sample < 300; sample++) {
    await runtime.advance(100);
    statuses.add(worker.health().status);
  }
  expect([...statuses]).toEqual(['degraded', 'stalled']);

  isRefusing = false;
  await runtime.advance(60_000);
  expect(worker.health().status).toBe('working');
  void Promise.all([worker.close({ drainMs: 0 }), web.close()]);
  await runtime.advance(10_000);
});
