// What the kit in `test/limits` does not ask of a coordinator's slots.
import { sleep } from '@quorate/runtime';
import { defineSaga, defineTask, saga } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { blockingRuntime } from './blocking-runtime.js';
import { fleet, hang } from './support.js';

const AT_ONCE = { minMs: 0, maxMs: 0 };

it('a step that is repeated beside its overdue call takes a further slot', async () => {
  let calls = 0;
  const task = defineTask('sync', () => (calls++, hang()), {
    timeoutMs: 100,
    retry: AT_ONCE,
    localConcurrency: 3,
  });
  const { runtime, start, errors } = fleet(task);
  await start().begin(task, { input: null });
  await runtime.advance(60_000);
  expect(calls).toBe(3);
  expect(errors.map(({ cause }) => cause)).toContainEqual(expect.objectContaining({ code: 'SLOTS_BLOCKED' }));
});

it.each([1, 3])(
  'a limited task with %i attempts keeps its place for longer than a lease',
  async (attempts) => {
    const begunMs: number[] = [];
    const run = (): Promise<void> => (begunMs.push(runtime.monotonic()), sleep(runtime, 40_000));
    const task = defineTask('sync', run, { timeoutMs: 100, retry: { attempts }, limit: { total: 1 } });
    const { runtime, start, client, after } = fleet(task);
    for (const id of ['first', 'it']) await client.begin(task, { id, input: null });
    start();
    start();
    expect((await after(300_000)).status).toBe('compensated');
    expect(begunMs).toHaveLength(2 * attempts);
    for (const [at, ms] of begunMs.slice(1).entries())
      expect(ms - (begunMs[at] ?? 0)).toBeGreaterThanOrEqual(40_000);
  },
);

it('a call that ends when its signal aborts does not count as blocking', async () => {
  const task = defineTask('sync', (_, { signal }) => sleep(runtime, 9_000, { signal }), { timeoutMs: 100 });
  const { runtime, start, errors } = fleet(task);
  await start({ concurrency: 1 }).begin(task, { input: null });
  await runtime.advance(9_000);
  expect(new Set(errors.map(({ cause }) => (cause as { code: string }).code))).toEqual(
    new Set(['DEADLINE_EXCEEDED']),
  );
});

it('a parent needs no slot while it waits for its child', async () => {
  const child = defineTask('child', () => sleep(runtime, 2_000));
  const parent = defineSaga('parent', (s) => s.child('one', child, { input: null }));
  const { runtime, start, after } = fleet(parent, child);
  await start({ concurrency: 1 }).begin(parent, { id: 'it', input: null });
  expect((await after(3_000)).status).toBe('completed');
});

it('a drain waits for the slot of an overdue call while another task is due', async () => {
  const ran: unknown[] = [];
  const run = (input: unknown): Promise<void> => (ran.push(input), sleep(runtime, 3_000));
  const task = defineTask('sync', run, { timeoutMs: 100, retry: { attempts: 1 }, localConcurrency: 1 });
  const { runtime, client } = fleet(task);
  for (const input of [1, 2]) await client.begin(task, { input });
  const drained = client.drain();
  await runtime.advance(3_200);
  await drained;
  expect(ran).toEqual([1, 2]);
});

it('the newest version sets the slots of all versions', async () => {
  let calls = 0;
  const versions = [2, 1].map((version) =>
    defineTask('sync', () => (calls++, hang()), { version, localConcurrency: 1 + version }),
  );
  const { runtime, start } = fleet(...versions);
  const coordinator = start();
  for (const task of [...versions, ...versions, ...versions]) await coordinator.begin(task, { input: null });
  await runtime.advance(5_000);
  expect(calls).toBe(3);
});

it('a coordinator that sleeps learns of the timers of one that closes in its process', async () => {
  const task = defineTask('later', () => 1);
  const { runtime, start, after } = fleet(task);
  const sleeper = start({ sleepAfterMs: 1_000 });
  await runtime.advance(5_000);
  const other = start({ sleepAfterMs: 1_000 });
  await other.begin(task, { id: 'it', input: null, delayMs: 10_000 });
  await other.close();
  expect((await after(11_000)).status).toBe('completed');
  await sleeper.close();
});

it('refuses a number of slots that cannot be, and an unknown name', () => {
  const { client } = fleet(defineTask('sync', hang));
  expect(() => saga('a', { localConcurrency: 0 })).toThrow(/localConcurrency/);
  expect(() => client.setLocalConcurrency('sync', 1.5)).toThrow(/localConcurrency/);
  expect(() => client.setLocalConcurrency('snyc', 1)).toThrow(/"snyc"/);
});

describe('a task that blocks the event loop past its lease', () => {
  async function stage(lastsMs = 30_000) {
    const signals: AbortSignal[] = [];
    const task = defineTask(
      'render',
      (_, { signal }) => (signals.push(signal), sleep(world.runtime, lastsMs)),
      {
        retry: { attempts: 1 },
      },
    );
    const world = fleet(task);
    const runtime = blockingRuntime(world.runtime);
    let isCut = false;
    const db = world.store.behind(async (_, access) => {
      await sleep(runtime, 5);
      return isCut ? hang() : access();
    });
    const blocked = world.start({ runtime, db });
    await world.client.begin(task, { id: 'it', input: null });
    await world.runtime.advance(100);
    return { ...world, signals, blocked, block: () => runtime.block(17_000), cut: () => (isCut = true) };
  }

  it('completes with its signal intact', async () => {
    const { block, after, signals } = await stage(18_000);
    await block();
    expect((await after(2_000)).status).toBe('completed');
    expect(signals.map(({ aborted }) => aborted)).toEqual([false]);
  });

  it('is aborted and reported if another process has taken it over', async () => {
    const { block, start, runtime, signals, blocked } = await stage();
    start();
    await block();
    await runtime.advance(10);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(blocked.health()).toMatchObject({ status: 'degraded', lastError: { code: 'PROCESS_PAUSED' } });
  });

  it('is aborted after two seconds if the database does not answer', async () => {
    const { block, cut, runtime, signals } = await stage();
    cut();
    await block();
    await runtime.advance(2_000);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
  });
});
