// @tier slow
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it.each([1, 6])('three workers share a backlog under a concurrency of %i', async (concurrency) => {
  const runtime = createVirtualRuntime();
  const db = memoryStore({ runtime });
  const load = { now: 0, most: 0 };
  const ranOn: number[] = [];
  const start = (index: number) => {
    const work = async () => {
      load.most = Math.max(load.most, ++load.now);
      await sleep(runtime, 50 + 100 * runtime.random());
      load.now--;
      ranOn.push(index);
    };
    const task = defineTask('encode', work, { concurrency });
    const worker = createCoordinator({ db, runtime, definitions: [task] });
    void worker.start();
    return { worker, tasks: taskClient(worker, task) };
  };
  const all = [start(0), start(1), start(2)] as const;
  const length = 80 * concurrency;
  await all[0].tasks.beginMany(Array.from({ length }, () => ({ input: null })));
  await runtime.runUntil(() => ranOn.length === length, 12_000);
  expect(load.most).toBe(concurrency);
  for (const index of all.keys())
    expect(ranOn.filter((one) => one === index).length).toBeGreaterThan(length / 8);
  await Promise.all([...all.map(({ worker }) => worker.close()), runtime.advance(1_000)]);
});
