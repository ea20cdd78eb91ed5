// @tier slow
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { claimPorts, compiled } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { runClient } from '../../src/client/run.ts';
import { statusOf } from '../../src/cluster/http.ts';
import { CORE_NAMES } from '../../src/node/cores.ts';

const program = await compiled(join(import.meta.dirname, '../../src/node.ts'));
const FOUNDERS = ['a', 'b', 'c'];
const ALL = [...FOUNDERS, 'd'];

it.each(CORE_NAMES)('a fourth node joins on %s, and its vote counts', async (core) => {
  const directory = await mkdtemp(join(tmpdir(), 'replicated-kv-join-'));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const ports = await claimPorts(5_100, [1, 2, 3, 4, 5, 6, 7, 8]);
  const portOf = (id: string, offset = 0) => String(ports[ALL.indexOf(id) + offset]);
  const urlOf = (id: string) => `http://127.0.0.1:${portOf(id)}`;

  /** Resolves with a function that kills the node. */
  async function start(id: string, known: string[], ...more: string[]) {
    const nodes = known.map((one) => `${one}=127.0.0.1:${portOf(one, ALL.length)}`).join();
    const flags = ['--id', id, '--data', join(directory, id), '--http', portOf(id), '--nodes', nodes];
    const env = { ...process.env, KV_SECRET: 'k'.repeat(16) };
    const child = fork(program, [...flags, '--core', core, ...more], { env, execArgv: [] });
    const exited = once(child, 'exit');
    const kill = async () => {
      child.kill('SIGKILL');
      await exited;
    };
    onTestFinished(kill);
    await once(child, 'message');
    return kill;
  }

  async function kv(ids: string[], ...args: string[]) {
    const lines: string[] = [];
    const print = (line: string) => lines.push(line);
    const { signal } = new AbortController();
    await runClient(args, { KV_NODES: ids.map(urlOf).join() }, { out: print, err: print, signal });
    return lines.join('\n');
  }

  const [killA] = await Promise.all(FOUNDERS.map((id) => start(id, FOUNDERS)));
  await expect.poll(() => kv(FOUNDERS, 'put', 'greeting', 'hello')).toMatch(/^version/);

  await start('d', ALL, '--join');
  await expect.poll(async () => (await statusOf(urlOf('d')))?.membership.voters).toEqual([]);
  await expect.poll(() => kv(ALL, 'voters', ...ALL)).toBe('the voters are a b c d');
  await expect.poll(() => kv(['d'], 'get', 'greeting')).toBe('hello');

  await killA?.();
  await expect.poll(() => kv(['d'], 'put', 'greeting', 'goodbye')).toMatch(/^version/);
});
