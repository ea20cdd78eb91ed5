// @tier slow
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

const cwd = join(import.meta.dirname, '../..');

it('passes its audit through a kill and a deployment', { timeout: 300_000 }, async ({ signal }) => {
  const flags = ['--conditions=@quorate/source', '--import', 'tsx', 'demo/main.ts'];
  const { stdout } = await promisify(execFile)(process.execPath, flags, { cwd, signal });
  expect(stdout).toContain('audit passed');
});

it(`names none of Quorate's tables, and keeps the worker's code out of the web process`, () => {
  const read = (name: string) => readFileSync(join(cwd, 'src', name), 'utf8');
  for (const name of ['web.ts', 'worker.ts', 'queues.ts', 'main.ts', '../demo/main.ts'])
    expect(read(name)).not.toMatch(/saga_instance|outbox_|quorate_|\/internal/);
  expect(read('web.ts') + read('queues.ts')).not.toContain('worker.ts');
});
