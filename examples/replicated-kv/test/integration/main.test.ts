// @tier slow
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { claimPorts } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { runClient } from '../../src/client/run.ts';

const tsx = pathToFileURL(createRequire(import.meta.url).resolve('tsx')).href;
const main = join(import.meta.dirname, '../../src/main.ts');

it('the application starts a killed leader again, says so, and the node catches up', async () => {
  const cwd = await mkdtemp(join(tmpdir(), 'replicated-kv-main-'));
  const ports = await claimPorts(5_100, [1, 2, 3, 4, 5, 6]);
  const urls = ports.slice(0, 3).map((port) => `http://127.0.0.1:${port}`);
  const app = spawn(process.execPath, ['--conditions=@quorate/source', '--import', tsx, main], {
    cwd,
    env: { ...process.env, PORT: String(ports[0]) },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  // The nodes share its output, so this waits for them too.
  const closed = once(app, 'close');
  onTestFinished(async () => {
    app.kill();
    await closed;
    await rm(cwd, { recursive: true, force: true });
  });
  let output = '';
  app.stdout.on('data', (text: Buffer) => (output += text.toString()));

  async function kv(nodes: string[], ...args: string[]) {
    const lines: string[] = [];
    const print = (line: string) => lines.push(line);
    const { signal } = new AbortController();
    await runClient(args, { KV_NODES: nodes.join() }, { out: print, err: print, signal });
    return lines.join('\n');
  }

  await expect.poll(() => output).toContain('The store is ready');
  await expect.poll(() => kv(urls, 'kill', 'leader')).toMatch(/^killed/);
  await expect.poll(() => output).toMatch(/Node [abc] was killed\. It starts again/);
  const id = /Node (.) was killed/.exec(output)?.[1] ?? '';
  await expect.poll(() => kv(urls, 'put', 'greeting', 'hello')).toMatch(/^version/);

  await expect.poll(() => output).toContain(`Node ${id} is back.`);
  const own = [urls['abc'.indexOf(id)] ?? ''];
  await expect.poll(() => kv(own, 'get', 'greeting', '--level', 'stale')).toBe('hello');
});
