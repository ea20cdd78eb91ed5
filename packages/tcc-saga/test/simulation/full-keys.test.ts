// @tier slow
// Tasks that wait for the limits of their keys.
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type AnyDefinition,
  createCoordinator,
  defineTask,
  memoryStore,
  taskClient,
} from '@quorate/tcc-saga';
import { describe, expect, it, onTestFinished } from 'vitest';
import { keyFaultOf } from '../fuzz/key-trial.js';

const key = ({ input }: { input: string }) => input.slice(0, 1);
const inputs = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => ({ input: `${prefix}${String(at)}` }));

/** A store whose claims are counted, and take `claimMs`. */
function site(claimMs = 1) {
  const runtime = createVirtualRuntime({ seed: 1 });
  const [ran, counts] = [[] as string[], { claimed: 0 }];
  const db = memoryStore({ runtime }).behind(async (what, access) => {
    if (what === 'claim') await sleep(runtime, claimMs);
    const answer = await access();
    if (what === 'claim') counts.claimed += (answer as unknown[]).length;
    return answer;
  });
  const work = (input: string) => (ran.push(input), sleep(runtime, 200));
  function start(definition: AnyDefinition, options: { sleepAfterMs?: number } = {}) {
    const worker = createCoordinator({ db, runtime, definitions: [definition], ...options });
    void worker.start();
    onTestFinished(async () => {
      void worker.close({ drainMs: 0 });
      await runtime.advance(10_000);
    });
    return worker;
  }
  return { runtime, ran, counts, work, start };
}

describe('a large tenant', () => {
  const [concurrency, rateLimit] = [
    { limit: 2, key },
    { limit: 10, perMs: 1_000, key },
  ];

  it.each([{ concurrency }, { concurrency: [10, concurrency] }, { rateLimit }, { concurrency, rateLimit }])(
    'gets its limit in its order, and its waiting tasks are not claimed, under %j',
    async (options) => {
      const { runtime, ran, counts, work, start } = site();
      const task = defineTask('hook', work, options);
      const tasks = taskClient(start(task), task);
      await tasks.beginMany(inputs('a', 1_000));
      for (const item of inputs('a later ', 20)) {
        await runtime.advance(201);
        await tasks.begin(item);
      }
      expect(ran.length).toBeGreaterThanOrEqual(36);
      expect(ran).toEqual(inputs('a', ran.length).map(({ input }) => input));
      expect(counts.claimed).toBeLessThan(300);
    },
  );

  it('lets a small one start while it is still being set aside', async () => {
    const { runtime, ran, work, start } = site(1_000);
    const task = defineTask('hook', work, { concurrency });
    const tasks = taskClient(start(task), task);
    await tasks.beginMany([...inputs('a', 1_000), { input: 'b' }]);
    for (let round = 0; round < 100 && !ran.includes('b'); round++) await runtime.advance(500);
    const unread = (await tasks.list({ limit: 1_000 })).filter(({ waitsFor }) => waitsFor === 'worker');
    expect(ran).toContain('b');
    expect(unread.length).toBeGreaterThan(500);
  });

  it('is due within ten minutes after its limit is dropped', async () => {
    const { runtime, ran, work, start } = site();
    const task = defineTask('hook', work, { rateLimit: { limit: 1, perMs: 86_400_000, key } });
    const before = start(task);
    await taskClient(before, task).beginMany(inputs('a', 5));
    await runtime.advance(1_000);
    void before.close();
    start(defineTask('hook', work));
    await runtime.advance(599_000);
    expect(ran).toHaveLength(5);
  });
});

describe('a task in a line', () => {
  it('wakes a worker that sleeps', async () => {
    const { runtime, ran, work, start } = site();
    const task = defineTask('hook', work, { rateLimit: { limit: 1, perMs: 120_000, key } });
    await taskClient(start(task, { sleepAfterMs: 5_000 }), task).beginMany(inputs('a', 3));
    await runtime.advance(245_000);
    expect(ran).toHaveLength(3);
  });

  it('passes the others if the tasks that hold all slots await it', async () => {
    const { runtime, ran, start } = site();
    const run = async (input: string): Promise<void> => {
      if (input === 'parent') await worker.wait('child');
      ran.push(input);
    };
    const task = defineTask('tree', run, { localConcurrency: 1, rateLimit: { limit: 1, perMs: 5_000, key } });
    const worker = start(task);
    await taskClient(worker, task).beginMany([
      ...inputs('a', 3),
      { id: 'child', input: 'a child' },
      { input: 'parent' },
    ]);
    await runtime.advance(7_000);
    expect(ran).toEqual(['a0', 'a child', 'parent']);
  });

  it('is woken for a closing worker whose task awaits it', async () => {
    const { runtime, ran, work, start } = site();
    const run = async (input: string): Promise<void> => {
      if (input === 'parent') await worker.wait('child');
      await work(input);
    };
    const task = defineTask('tree', run, { concurrency: { limit: 1, key } });
    const worker = start(task);
    await taskClient(worker, task).beginMany([
      ...inputs('a', 3),
      { id: 'child', input: 'a child' },
      { input: 'parent' },
    ]);
    await runtime.advance(100);
    void worker.close({ drainMs: 5_000 });
    await runtime.advance(3_000);
    expect(ran).toEqual(['a0', 'a child', 'parent']);
  });
});

it.each([1, 2, 3, 4, 5, 6])(
  'keeps random limits with keys, and leaves no task waiting: seed %i',
  async (seed) => {
    expect(await keyFaultOf(seed)).toBeUndefined();
  },
);
