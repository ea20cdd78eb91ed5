// These need a process of their own: they move the clock of `systemRuntime` by months, and would run every timer that
// another file has left behind for as long.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createContext, runInContext } from 'node:vm';
import { sleep, systemRuntime } from '@quorate/runtime';
import { buildSync } from 'esbuild';
import { afterEach, expect, it, vi } from 'vitest';

afterEach(() => vi.useRealTimers());

it.each([
  ['everything', undefined],
  ['only the timers', { toFake: ['setTimeout' as const, 'clearTimeout' as const] }],
])('follows a test runner that fakes %s, and its clock never goes back', async (_, options) => {
  const begunAt = systemRuntime.monotonic();
  vi.useFakeTimers(options);
  for (const delayMs of [1, 60_000, 2 ** 32]) {
    let isAwake = false;
    void sleep(systemRuntime, delayMs).then(() => (isAwake = true));
    await vi.advanceTimersByTimeAsync(delayMs - 1);
    expect(isAwake).toBe(false);
    await vi.advanceTimersByTimeAsync(1);
    expect(isAwake).toBe(true);
  }
  vi.useRealTimers();
  expect(systemRuntime.monotonic() - begunAt).toBeGreaterThan(60_000 + 2 ** 32);
});

it('has objects for `using` in a new context of V8, such as that of Jest 29', () => {
  const contents = `import { deadline, systemRuntime } from '@quorate/runtime';
    { using limit = deadline(systemRuntime, 60_000); globalThis.aborted = limit.signal.aborted; }`;
  const { outputFiles } = buildSync({
    stdin: { contents, resolveDir: join(import.meta.dirname, '../..') },
    conditions: ['@quorate/source'],
    bundle: true,
    write: false,
    platform: 'node',
    target: 'node26',
  });
  const globals = {
    AbortController,
    AbortSignal,
    Buffer,
    TextDecoder,
    TextEncoder,
    clearTimeout,
    // eslint-disable-next-line no-restricted-globals -- handed to the context, as Jest does
    setTimeout,
  };
  const context = createContext({ ...globals, require: createRequire(import.meta.url) });
  runInContext(outputFiles[0]?.text ?? '', context);
  expect(context['aborted']).toBe(false);
});
