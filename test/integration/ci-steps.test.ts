// The steps and lanes of .ci/run, with shell commands in place of gates and tests.
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, it } from 'vitest';

const STEPS = join(import.meta.dirname, '../../.ci/steps.sh');
const parent = mkdtempSync(join(tmpdir(), 'quorate-ci-'));
afterAll(() => rmSync(parent, { recursive: true }));

function run(script: string) {
  const cwd = mkdtempSync(join(parent, 'run-'));
  const args = ['-c', `set -euo pipefail; LOGS=$PWD; source "$0"\n${script}`, STEPS];
  return new Promise<{ status: unknown; summary: string; has: (file: string) => boolean }>((resolve) => {
    execFile('bash', args, { cwd }, (error, stdout) => {
      const summary = stdout.slice(stdout.indexOf('Summary'));
      resolve({ status: error?.code ?? 0, summary, has: (file) => existsSync(join(cwd, file)) });
    });
  });
}

it.concurrent('a run passes if every step does, and lists what each cost', async ({ expect }) => {
  const { status, summary } = await run('a() { gate one true; }; b() { tests two true; }; side_by_side a b');
  expect(status).toBe(0);
  expect(summary.match(/(one|two) +ok after +\d+ s, +\d+ s of CPU/g)).toHaveLength(2);
});

it.concurrent('a failed gate ends the other lane, which would take an hour', async ({ expect }) => {
  const { status, summary, has } = await run(`
    a() { tests long sh -c 'touch begun; exec sleep 3600'; touch later; }
    b() { until [ -e begun ]; do sleep 0.1; done; gate format false; touch later; }
    side_by_side a b
    touch later`);
  expect(status).toBe(1);
  expect(summary).toMatch(/format +FAILED/);
  expect(has('later')).toBe(false);
});

it.concurrent('a file that fails and then passes alone leaves the run red', async ({ expect }) => {
  const { status, summary, has } = await run(`
    a() { tests slow sh -c 'printf "1 passed good\\n2 failed racy\\n" > "$TEST_RECORDS.tsv"; false'; tests next true; }
    side_by_side a
    repeat_failed slow touch`);
  expect(status).toBe(1);
  expect(summary).toMatch(/slow +FAILED[^]*next +ok[^]*racy failed[^]*slow-alone-1 +ok/);
  expect([has('good'), has('racy')]).toEqual([false, true]);
});
