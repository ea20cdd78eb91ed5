// @tier slow
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';

it('a short soak on MySQL finds nothing that grows', () => {
  const flags = ['--database', 'mysql', '--minutes', '0.3', '--orders', '10'];
  const { stdout, stderr, status } = spawnSync('npm', ['run', '--silent', 'soak', '--', ...flags], {
    cwd: join(import.meta.dirname, '../..'),
    encoding: 'utf8',
    timeout: 280_000,
  });
  expect(status, stdout + stderr).toBe(0);
  expect(stdout).toMatch(/^prepared statements( +\d+){5} +level$/m);
});
