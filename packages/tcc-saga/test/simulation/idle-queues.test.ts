// @tier slow
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

/** Works on one backlog beside idle queues, in a store that answers after 2 ms. Then one of those gets a task from another process. */
async function beside(count: number, options: object, workerOptions: object) {
  const runtime = createVirtualRuntime({ seed: 1 });
  const memory = memoryStore({ runtime });
  const db = memory.behind((_what, access) => sleep(runtime, 2).then(access));
  const ran = { busy: 0, idle: 0 };
  const busy = defineTask('busy', () => ran.busy++, { localConcurrency: 1 });
  const idle = Array.from({ length: count }, (_, at) =>
    defineTask(`idle-${String(at)}`, () => ran.idle++, options),
  );
  const definitions = [busy, ...idle];
  const web = createCoordinator({ db: memory, runtime, definitions });
  const worker = createCoordinator({ db, runtime, definitions, ...workerOptions });
  await taskClient(web, busy).beginMany(Array.from({ length: 300 }, () => ({ input: undefined })));
  void worker.start();
  await runtime.advance(700);
  for (const task of idle.slice(-1)) await web.begin(task, { input: undefined });
  await runtime.advance(300);
  const result = { ...ran };
  void Promise.all([worker.close({ drainMs: 0 }), web.close()]);
  await runtime.advance(10_000);
  return result;
}

it.each([
  [{ limit: { total: 5 } }, {}],
  [{ concurrency: 5 }, {}],
  [{ concurrency: 5 }, { concurrency: 1 }],
])('idle queues with %j cost a worker with %j little, and still start their tasks', async (...options) => {
  const [alone, among] = [await beside(0, ...options), await beside(20, ...options)];
  expect(among.busy).toBeGreaterThan(alone.busy / 2);
  expect(among.idle).toBe(1);
});
