// A worker that only drains: it keeps no slots once its drain has returned, and its runs can await each other.
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, defineSaga, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it.each([
  ['a queue', { limit: 1 }],
  ['a key', { limit: 1, key: () => 'tenant' }],
])('no slot of %s is kept for a worker whose drain has returned', async (_, concurrency) => {
  const runtime = createVirtualRuntime();
  const db = memoryStore({ runtime });
  const runs = { done: 0, open: 0, most: 0 };
  async function sync() {
    runs.most = Math.max(runs.most, ++runs.open);
    await sleep(runtime, 50);
    runs.open--;
    runs.done++;
  }
  const task = defineTask('sync', sync, { concurrency });
  await using first = createCoordinator({ db, runtime, definitions: [task] });
  await using second = createCoordinator({ db, runtime, definitions: [task] });
  await taskClient(first, task).beginMany(Array.from({ length: 60 }, () => ({ input: undefined })));
  const draining = first.drain({});
  await runtime.advance(125);
  await second.drain();
  await runtime.advance(10_000);
  expect(await draining).toEqual({ workLeft: false, nextDueAt: undefined });
  expect(runs).toEqual({ done: 60, open: 0, most: 1 });
});

it('a drain runs the saga that a step awaits, also after its sleep', async () => {
  const runtime = createVirtualRuntime();
  const inner = defineSaga('inner', (s) => s.sleep('nap', 3_000));
  const ends: string[] = [];
  async function run() {
    await sleep(runtime, 10);
    const { id } = await worker.begin(inner, { input: undefined });
    ends.push((await worker.wait(id)).status);
  }
  const outer = defineSaga('outer', (s) => s.step('wait', { run }));
  await using worker = createCoordinator({
    db: memoryStore({ runtime }),
    runtime,
    definitions: [inner, outer],
  });
  await worker.begin(outer, { input: undefined });
  const draining = worker.drain();
  await runtime.advance(5_000);
  expect(ends).toEqual(['completed']);
  await draining;
});
