// @tier slow
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { ServiceUnavailableError } from '@quorate/testing';
import { expect, test } from 'vitest';
import { DESCRIPTORS } from '../../src/registry.js';

const vitest = join(import.meta.dirname, '../../../../node_modules/vitest/vitest.mjs');

function runWithoutNats(broken: 'yes' | 'no') {
  const { message } = new ServiceUnavailableError(DESCRIPTORS.nats, 'the tests');
  return spawnSync(process.execPath, [vitest, 'run', '--config', 'config.fixture.ts'], {
    cwd: join(import.meta.dirname, 'missing'),
    env: { ...process.env, MISSING_SERVER: message, BROKEN: broken },
    encoding: 'utf8',
  });
}

test('what needs a missing server is skipped and listed, and the rest runs', () => {
  const { status, stdout, stderr } = runWithoutNats('no');
  expect(stdout, stderr).toContain('at-load.fixture.ts: all (nats)');
  expect(stdout).toContain('at-run.fixture.ts: 2 of 3 tests (nats)');
  expect(stdout).toContain('1 passed, 0 failed, 2 skipped');
  expect(status).toBe(0);
});

test('a missing server hides no other failure', () => {
  const { status, stdout } = runWithoutNats('yes');
  expect(stdout).toContain('0 passed, 1 failed, 2 skipped');
  expect(status).toBe(1);
});
