// @tier slow
// Runs the program of docs/replication-adapters/three-processes.md as printed, and does what the page tells its reader to do.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { main } from '@quorate/replication-adapters/cli';
import { claimPorts } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { filesOf } from '../../scripts/tutorial-files.mjs';
import { bundle } from '../bundle.js';

const root = join(import.meta.dirname, '../..');
const SECRET = 'a secret of the test cluster';
const SOON = { timeout: 90_000, interval: 100 };

it('survives a killed process, and replaces another', { timeout: 300_000 }, async () => {
  // Below the root, so that modules resolve as they do for the workspace.
  const folder = mkdtempSync(join(root, 'node_modules', '.three-processes-'));
  const children = new Map<number, ChildProcess>();
  onTestFinished(() => {
    for (const child of children.values()) child.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  });
  const page = readFileSync(join(root, 'docs/replication-adapters/three-processes.md'), 'utf8');
  for (const [file, { code }] of filesOf(page)) writeFileSync(join(folder, file), code);
  await bundle(`import './stock.ts';`, join(folder, 'stock.mjs'));

  const ports = (await claimPorts(5_300, [1, 2, 3, 4, 5, 6, 7, 8])).map(String);
  const portOf = (n: number): string => ports[n - 1] ?? '';
  const nodes = [1, 2, 3].map((n) => `stock-${String(n)}=127.0.0.1:${portOf(n)}`).join();
  const start = async (n: number, ...more: string[]): Promise<void> => {
    const env = { ...process.env, STOCK_NODES: nodes, QUORATE_CLUSTER_SECRET: SECRET };
    const args = ['stock.mjs', `stock-${String(n)}`, portOf(n), portOf(n + 4), ...more];
    const child = spawn(process.execPath, args, { cwd: folder, env });
    children.set(n, child);
    let printed = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => (printed += chunk.toString()));
    await expect.poll(() => printed, SOON).toContain('is listening');
  };
  const stop = (n: number, signal: NodeJS.Signals): Promise<unknown[]> => {
    const child = children.get(n) ?? expect.unreachable();
    child.kill(signal);
    return once(child, 'close');
  };
  const apples = (n: number, body?: string) => {
    const request = body === undefined ? {} : { method: 'PUT', body };
    const call = async () => (await fetch(`http://127.0.0.1:${portOf(n + 4)}/apples`, request)).text();
    return expect.poll(call, SOON);
  };

  await Promise.all([start(1), start(2), start(3)]);
  await apples(1, '12').toBe('12\n');
  await apples(3).toBe('12\n');
  await stop(1, 'SIGKILL');
  await apples(2, '11').toBe('11\n');
  await Promise.all([start(1), start(4, 'join')]);
  await apples(1).toBe('11\n');

  const flags = ['--nodes', nodes, '--cluster', 'shop', '--secret', SECRET];
  const replace = async (): Promise<string> => {
    const lines: string[] = [];
    const print = (line: string): void => void lines.push(line);
    await main(['members', ...flags, '--add', 'stock-4', '--remove', 'stock-3'], {
      out: print,
      error: print,
    });
    return lines.join('\n');
  };
  await expect.poll(replace, SOON).toMatch(/^members:.*stock-1.*stock-2.*stock-4/m);
  expect(await stop(3, 'SIGTERM')).toEqual([0, null]);
  await apples(4).toBe('11\n');
});
