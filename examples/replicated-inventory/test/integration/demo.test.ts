// @tier slow
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freshDatabase, variants } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { runDemo } from '../../demo/story.ts';
import { MODES, SERVICES } from '../../src/stock.ts';

/** Ends a demo that hangs, long before the limit of the test run. */
const LIMIT_MS = 280_000;

const run = (...flags: string[]) =>
  promisify(execFile)(
    process.execPath,
    ['--conditions=@quorate/source', '--import', 'tsx', 'demo/main.ts', ...flags],
    { cwd: join(import.meta.dirname, '../..'), timeout: LIMIT_MS },
  );

function expectWholeStory(output: string): void {
  for (const harm of ['SIGKILL: ', 'cut off: ']) expect(output).toContain(harm);
  expect(output).toContain('stock-4 has replaced stock-3');
  expect(output).toMatch(/[1-9]\d* reservations abandoned, [1-9]\d* pieces set aside/);
  expect(output).toMatch(/audit passed\n$/);
  expect(output).toContain('restored the same stock');
  expect(Number(/(\d+) orders confirmed/.exec(output)?.[1])).toBeGreaterThanOrEqual(30);
}

it('sells in its default mode sync through a replacement, kills and cuts, and its books fit', async () => {
  const { stdout } = await run('--seconds', '1').catch((error: unknown) =>
    expect.fail(`${String(error)}\n${(error as { stdout: string }).stdout}`),
  );
  expect(stdout).toContain('the mode is sync');
  expectWholeStory(stdout);
});

const OTHERS = MODES.filter((mode) => !['sync', 'quorum', 'consensus'].includes(mode));

// The other modes run in this process and on the shared server, which saves most of the cost of starting.
it.each(variants(['quorum', 'consensus'], OTHERS))('does the same in the mode %s', async (mode) => {
  const databases: Record<string, string> = {};
  for (const name of mode === 'consensus' ? [] : SERVICES) {
    const database = await freshDatabase('postgres');
    onTestFinished(() => database.drop());
    databases[name] = database.url;
  }
  let output = '';
  const print = (line: string) => void (output += `${line}\n`);
  const faults = await runDemo({ mode, seconds: 1, seed: 1, databases, print }).catch((error: unknown) =>
    expect.fail(`${String(error)}\n${output}`),
  );
  expect(faults, output).toEqual([]);
  expectWholeStory(output);
});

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
