// @tier slow
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const nodes = ['--data', 'unused', '--http', '0', '--nodes', 'a=127.0.0.1:5201,b=127.0.0.1:5202'];

it.each([
  ['a name that is no node', ['--id', 'z'], 'k'.repeat(16), '--id must be one of the names in --nodes'],
  ['a missing secret', ['--id', 'a'], '', 'The variable KV_SECRET must have at least 16 characters'],
  ['an unknown protocol', ['--id', 'a', '--core', 'paxo'], 'k'.repeat(16), '--core must be one of raft,'],
])('a node refuses %s, and says only that', (_, flags, secret, message) => {
  const { status, stderr } = spawnSync(
    process.execPath,
    ['--conditions=@quorate/source', '--import', 'tsx', 'src/node.ts', ...nodes, ...flags],
    { cwd: join(import.meta.dirname, '../..'), env: { ...process.env, KV_SECRET: secret }, encoding: 'utf8' },
  );
  expect(status).toBe(2);
  expect(stderr.startsWith(message)).toBe(true);
  expect(stderr.trim().split('\n')).toHaveLength(1);
});
