import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

it('npm run bench renews the sections that it ran, and keeps the others and those that failed', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'quorate-bench-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, 'benchmarks'));
  /** A benchmark that reports one table, whose cell is `figure` and its options. */
  const define = (folder: string, figure: string, exitCode = 0): void => {
    mkdirSync(join(cwd, folder, 'bench'), { recursive: true });
    const rows = `{ ours: { rate: ['${figure}', ...process.argv.slice(2)].join(' ') } }`;
    const report = `fs.appendFileSync(process.env.BENCH_FINDINGS, JSON.stringify({ title: 'Rates', rows: ${rows} }));`;
    writeFileSync(
      join(cwd, folder, 'run.cjs'),
      `const fs = require('fs'); ${report} process.exitCode = ${exitCode};`,
    );
    writeFileSync(join(cwd, folder, 'package.json'), JSON.stringify({ scripts: { bench: 'node run.cjs' } }));
    writeFileSync(join(cwd, 'benchmarks', `${basename(folder)}.md`), 'The method.');
  };
  const run = (code: number, ...names: string[]): string => {
    const script = join(import.meta.dirname, '../../scripts/bench.mjs');
    const { status, output } = spawnSync(process.execPath, [script, ...names], { cwd, encoding: 'utf8' });
    expect(status, output.join('')).toBe(code);
    return readFileSync(join(cwd, 'BENCHMARKS.md'), 'utf8');
  };
  define('packages/a', 'first');
  define('examples/b', 'second');
  expect(run(0, 'a')).toMatch(
    /## a\n\nThe method\.\n\n`npm run bench -- a` on \d{4}-\d\d-\d\d, .*GiB.*Node .*\| first \|\n$/s,
  );
  define('packages/a', 'broken', 1);
  const page = run(1);
  expect(page).toMatch(/\| first \|\n\n## b.*\| second \|\n$/s);
  expect(run(2, 'c')).toBe(page);
  expect(run(0, 'b', '--rounds', '3')).toMatch(
    /`npm run bench -- b --rounds 3`.*\| second --rounds 3 \|\n$/s,
  );
});
