import type { DrainOptions } from '@quorate/runtime';
import { type DrainLimit, limitedDrain } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it.each([
  [{ timeoutMs: 50_000 }, [39_250, 49_250, 50_000]],
  [{ timeoutMs: 1_000 }, [600, 800, 1_000]],
  [{ timeoutMs: 60_000, drainMs: 45_000 }, [14_250, 59_250, 60_000]],
])(
  'a drain with %o stops, cuts off and returns in time, although its work never ends',
  async (options, times) => {
    const runtime = createVirtualRuntime();
    const [begunAt, seen] = [runtime.monotonic(), [] as number[]];
    const note = () => seen.push(runtime.monotonic() - begunAt);
    const work = (limit: DrainLimit | undefined) => {
      for (const signal of [limit?.stop, limit?.cutOff]) signal?.addEventListener('abort', note);
      return new Promise<void>(() => undefined);
    };
    const drained = limitedDrain(runtime, options, { work, nextDueMs: () => Infinity }).finally(note);
    await runtime.advance(100_000);
    expect([seen, (await drained)?.workLeft]).toEqual([times, true]);
  },
);

const drain = (options: unknown) =>
  limitedDrain(createVirtualRuntime(), options as DrainOptions, {
    work: () => Promise.resolve(),
    nextDueMs: () => Infinity,
  });

it.each([
  [{ deadline: 5 }, /deadline/],
  [{ timeoutMs: -1 }, /timeoutMs/],
  [{ timeoutMs: 1_000, drainMs: 900 }, /drainMs/],
  [{ signal: true }, /signal/],
  [AbortSignal.abort(), /\{ signal \}/],
])('refuses %o', async (options, message) => {
  await expect(drain(options)).rejects.toThrow(message);
});

it('has no result without options, and refuses an argument that is not meant for it', async () => {
  expect(await drain(undefined)).toBeUndefined();
  await expect(drain('manual')).rejects.toThrow('options must be an object of options, got "manual"');
  await expect(drain({ source: 'aws.events' })).rejects.toThrow('options.source must be left out');
  await expect(drain({ limitMs: 5 })).rejects.toThrow('options.limitMs must be left out');
});

it.each([
  ['ECONNRESET', 10, 11, 'fulfilled'],
  ['ECONNRESET', Infinity, 11, 'rejected'],
  ['ECONNREFUSED', 1, 1, 'rejected'],
])(
  'a drain inside another meets %s %d times, and starts %i times',
  async (code, failures, starts, status) => {
    const runtime = createVirtualRuntime();
    let calls = 0;
    const steps = (work) => ({ work, nextDueMs: () => Infinity });
    const query = () =>
      ++calls > failures ? Promise.resolve() : Promise.reject(Object.assign(new Error('no'), { code }));
    const inner = () => limitedDrain(runtime, undefined, steps(query));
    const [result] = await Promise.allSettled([limitedDrain(runtime, { timeoutMs: 1_000 }, steps(inner))]);
    expect([result.status, calls]).toEqual([status, starts]);
  },
);
