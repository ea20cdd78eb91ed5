import { once } from 'node:events';
import { expect, it } from 'vitest';
import { type ErrorReportOptions, errorReporter, InvalidOptionError } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';

/** The warnings that `work` makes the process emit. */
async function warningsOf(work: () => unknown): Promise<string[]> {
  const warnings: string[] = [];
  const listen = (warning: Error): void => void warnings.push(warning.message);
  process.on('warning', listen);
  await work();
  const last = once(process, 'warning');
  process.emitWarning('the last one');
  await last;
  process.off('warning', listen);
  return warnings.slice(0, -1);
}

it('calls onError and the logger with an error that tells what failed, and why', () => {
  const seen: Error[] = [];
  const report = errorReporter(createVirtualRuntime(), {
    onError: (error) => seen.push(error),
    logger: { error: (error) => seen.push(error) },
  });
  const cause = new Error('refused');
  report(cause, 'renewing "a" failed');
  report('no error at all', 'renewing "b" failed');
  expect(seen.map(({ message }) => message)).toEqual([
    'BACKGROUND_FAILURE: renewing "a" failed: refused',
    'BACKGROUND_FAILURE: renewing "a" failed: refused',
    'BACKGROUND_FAILURE: renewing "b" failed: no error at all',
    'BACKGROUND_FAILURE: renewing "b" failed: no error at all',
  ]);
  expect(seen[0]?.cause).toBe(cause);
});

it('warns without a handler, once a minute for the same failure', async () => {
  const runtime = createVirtualRuntime();
  const report = errorReporter(runtime, {});
  const warnings = await warningsOf(async () => {
    for (let second = 0; second < 61; second++) {
      report(new Error('refused'), 'polling failed');
      await runtime.advance(1_000);
    }
    report(new Error('timed out'), 'polling failed');
  });
  expect(warnings).toEqual([
    'BACKGROUND_FAILURE: polling failed: refused',
    'BACKGROUND_FAILURE: polling failed: refused (and 59 more like it since the last report)',
    'BACKGROUND_FAILURE: polling failed: timed out',
  ]);
});

it('warns once of each of two failures that take turns', async () => {
  const report = errorReporter(createVirtualRuntime(), {});
  const warnings = await warningsOf(() => {
    for (const what of ['polling', 'renewing', 'polling', 'renewing']) report('refused', what);
  });
  expect(warnings).toEqual(['BACKGROUND_FAILURE: polling: refused', 'BACKGROUND_FAILURE: renewing: refused']);
});

it('survives handlers that throw or reject', async () => {
  const report = errorReporter(createVirtualRuntime(), {
    onError: () => {
      throw new Error('a broken handler');
    },
    logger: { error: (): unknown => Promise.reject(new Error('a full disk')) },
  });
  const warnings = await warningsOf(() => report(new Error('refused'), 'polling failed'));
  expect(warnings).toEqual([
    'BACKGROUND_FAILURE: onError or logger failed itself: a broken handler',
    'BACKGROUND_FAILURE: onError or logger failed itself: a full disk',
  ]);
});

it('refuses handlers that cannot be called', () => {
  const make = (options: unknown) => () =>
    errorReporter(createVirtualRuntime(), options as ErrorReportOptions);
  expect(make({ onError: 'log it' })).toThrow(InvalidOptionError);
  expect(make({ logger: { warn: () => undefined } })).toThrow(/logger must be a logger with a method error/);
});

it('logs a flood of one kind as ten lines and a count, and gives onError all of it', async () => {
  const runtime = createVirtualRuntime();
  const lines: string[] = [];
  let calls = 0;
  const report = errorReporter(runtime, {
    onError: () => calls++,
    logger: { error: ({ message }) => lines.push(message) },
  });
  for (let key = 0; key < 1_000; key++) report('refused', `renewing "key-${String(key)}" failed`);
  await runtime.advance(60_000);
  report('refused', 'renewing "last" failed');
  expect(calls).toBe(1_001);
  expect(lines.slice(10)).toEqual([
    'BACKGROUND_FAILURE: renewing "last" failed: refused (and 990 more like it since the last report)',
  ]);
});

it('calls onError ten times and then once a second for a full disk, and every time for other failures', async () => {
  const runtime = createVirtualRuntime();
  const causes: unknown[] = [];
  const report = errorReporter(runtime, { onError: ({ cause }) => causes.push(cause) });
  const full = Object.assign(new Error('could not extend file'), { code: '53100' });
  for (let tenths = 0; tenths < 250; tenths++) {
    report(full, 'storing failed');
    report('declined', 'charging failed');
    await runtime.advance(100);
  }
  expect([full, 'declined'].map((one) => causes.filter((cause) => cause === one).length)).toEqual([34, 250]);
});
