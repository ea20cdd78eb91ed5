import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { openConfig } from '@quorate/config-and-naming';
import { configMain } from '@quorate/config-and-naming/cli';
import { configHandler, grantAccess } from '@quorate/config-and-naming/http';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

async function center() {
  const backend = memoryBackend();
  const config = await openConfig({ backend, namespace: 'shop', schemas: { limit: z.number().default(1) } });
  await config.publish({ limit: 2 }, { note: '\u001b[2J\nversion 9' });
  const server = createServer(configHandler({ backend, configs: [config] })).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await config.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    backend,
    server,
    url,
    token: await grantAccess(backend, { name: 'ada', role: 'reader', namespaces: ['*'] }),
  };
}

it('a watch asks nginx not to buffer it', async () => {
  const { url, token } = await center();
  for (const path of ['config/shop/watch', 'naming/watch']) {
    const { headers, body } = await fetch(`${url}/${path}`, {
      headers: { authorization: `Bearer ${token}` },
    });
    expect(headers.get('x-accel-buffering')).toBe('no');
    await body?.cancel();
  }
});

it('the command watch prints a note on one line', async () => {
  const { server, url, token } = await center();
  const lines: string[] = [];
  const output = { out: (line: string) => void lines.push(line), error: () => undefined };
  const watching = configMain(['watch', '--namespace', 'shop', '--url', url, '--token', token], output);
  await expect.poll(() => lines[0]).toContain(String.raw`(\u001b[2J\nversion 9)`);
  server.closeAllConnections();
  await watching;
});

it('the backend has only the hash of a token', async () => {
  const { backend, token } = await center();
  const stored = JSON.stringify((await backend.get('')).entries);
  expect(stored).toContain('ada');
  expect(stored).not.toContain(token.slice('ada.'.length));
});
