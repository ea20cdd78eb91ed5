import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

/** Ends a demo that hangs, long before the limit of the test run. */
const LIMIT_MS = 280_000;

const run = (...flags: string[]) =>
  promisify(execFile)(
    process.execPath,
    ['--conditions=@quorate/source', '--import', 'tsx', 'src/main.ts', ...flags],
    { cwd: join(import.meta.dirname, '../..'), timeout: LIMIT_MS },
  );

it.each(['async', 'semi-sync', 'sync', 'quorum', 'multi-primary', 'causal', 'consensus'])(
  'sells with --mode %s through a replacement, kills and cuts, and its books fit',
  async (mode) => {
    const { stdout } = await run('--mode', mode, '--seconds', '6').catch((error: unknown) =>
      expect.fail(`${String(error)}\n${(error as { stdout: string }).stdout}`),
    );
    for (const harm of ['SIGKILL: ', 'cut off: ']) expect(stdout).toContain(harm);
    expect(stdout).toContain('stock-4 has replaced stock-3');
    expect(stdout).toMatch(/[1-9]\d* reservations abandoned, [1-9]\d* pieces set aside/);
    expect(stdout).toMatch(/audit passed\n$/);
    expect(stdout).toContain('restored the same stock');
    expect(Number(/(\d+) orders confirmed/.exec(stdout)?.[1])).toBeGreaterThanOrEqual(30);
  },
);

it.each([
  [
    ['--mode', 'semisync'],
    '--mode must be one of "async", "semi-sync", "sync", "quorum", "multi-primary", "causal", "consensus", got "semisync"',
  ],
  [['--primary', 'stock-1'], "Unknown option '--primary'"],
])('refuses %j with a sentence and the flags that there are', async (flags, message) => {
  const failure = await run(...flags).catch((error: unknown) => error);
  expect(failure).toMatchObject({ code: 2, stdout: '' });
  const { stderr } = failure as { stderr: string };
  expect(stderr).toContain(message);
  expect(stderr).toContain('--seconds N');
  expect(stderr).not.toContain('main.ts');
});
