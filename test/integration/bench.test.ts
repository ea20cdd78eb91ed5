import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

it('npm run bench renews the sections that it ran, and keeps the others and those that failed', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'quorate-bench-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const define = (folder: string, bench: string): void => {
    mkdirSync(join(cwd, folder), { recursive: true });
    writeFileSync(join(cwd, folder, 'package.json'), JSON.stringify({ scripts: { bench } }));
  };
  const run = (code: number, ...names: string[]): string => {
    const script = join(import.meta.dirname, '../../scripts/bench.mjs');
    const { status, output } = spawnSync(process.execPath, [script, ...names], { cwd, encoding: 'utf8' });
    expect(status, output.join('')).toBe(code);
    return readFileSync(join(cwd, 'BENCHMARKS.md'), 'utf8');
  };
  define('packages/a', 'echo "## first"');
  define('examples/b', 'echo second');
  expect(run(0, 'a')).toMatch(/## a\n\n\d{4}-\d\d-\d\d, Node .*GiB.*first\n\n## b\n\nNo run/s);
  define('packages/a', 'echo broken && exit 1');
  const page = run(1);
  expect(page).toMatch(/first\n\n## b.*second\n$/s);
  expect(run(2, 'c')).toBe(page);
  expect(run(0, 'b', '--rounds', '3')).toMatch(/with `--rounds 3`\.\n\n +second --rounds 3\n$/);
});
