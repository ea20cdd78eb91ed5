import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { openConfig, openNaming, serviceFetch } from '@quorate/config-and-naming';
import { configMain, namingMain } from '@quorate/config-and-naming/cli';
import { configHandler, grantAccess, revokeAccess } from '@quorate/config-and-naming/http';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { afterAll, afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const backend = memoryBackend();
const schemas = { limit: z.number().default(1), banner: z.string().default('') };
const secrets = { names: ['banner'] as const, keys: [new Uint8Array(32)] };
const configs = await Promise.all([
  openConfig({ backend, namespace: 'shop', schemas }),
  openConfig({ backend, namespace: 'bank', schemas, secrets }),
  ...['trials', 'shown', 'files', 'spelt', 'guards'].map((namespace) =>
    openConfig({ backend, namespace, schemas }),
  ),
]);
afterAll(() => Promise.all(configs.map((one) => one.close())));
let server: Server;
let url: string;

beforeEach(async () => {
  server = createServer(configHandler({ backend, configs }));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  url = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
});

afterEach(() => {
  server.closeAllConnections();
  server.close();
});

/** Runs a command with `--json`: its output, or its error. */
async function run(main: typeof configMain, token: string, ...args: string[]): Promise<unknown> {
  const lines: string[] = [];
  const print = (line: string): unknown => lines.push(line);
  await main([...args, '--json', '--url', url, '--token', token], { out: print, error: print });
  return JSON.parse(lines.join(''));
}

/** Runs a command without `--json`: the lines that it prints. */
async function linesOf(main: typeof configMain, token: string, ...args: string[]): Promise<string[]> {
  const lines: string[] = [];
  const print = (line: string): unknown => lines.push(line);
  await main([...args, '--url', url, '--token', token], { out: print, error: print });
  return lines;
}

describe('the command line, over HTTP', () => {
  it('publishes, shows, compares and rolls back what services see', async () => {
    const token = await grantAccess(backend, { name: 'ada', role: 'publisher', namespaces: ['shop'] });
    const config = (...args: string[]): Promise<unknown> =>
      run(configMain, token, ...args, '--namespace', 'shop');
    const printed = (...args: string[]) => linesOf(configMain, token, ...args, '--namespace', 'shop');
    await using service = await openConfig({ backend, namespace: 'shop', schemas });

    expect(await printed('get')).toEqual([]);
    await config('set', '--key', 'limit', '--value', '20', '--note', 'sale');
    await config('publish', '--values', '{"banner":"Sale!"}', '--if-version', '1');
    await expect.poll(() => [service.get('limit'), service.get('banner')]).toEqual([20, 'Sale!']);
    expect(await printed('get', '--key', 'limit')).toEqual(['limit: 20']);
    expect(await printed('diff')).toEqual(['banner: (none) → "Sale!"']);
    expect(await config('get', '--key', 'limit')).toEqual({ values: { limit: 20 }, trials: [] });
    expect(await config('diff')).toEqual({ changes: [{ key: 'banner', to: 'Sale!' }] });
    expect(await config('trials')).toEqual({ trials: [] });
    expect(await config('history', '--fields')).toMatchObject({
      releases: [{ version: 2 }, { version: 1, author: 'ada', note: 'sale', values: { limit: 20 } }],
    });
    expect(await config('rollback', '--version', '1')).toEqual({ version: 3, limit: '20' });
    const history = (await printed('history')).join('\n');
    expect(history).toMatch(/^version 3: .*by ada .*\(back to version 1\)/m);
    expect(history).toMatch(/^version 1: .*\{"limit":20\} by ada .*\(sale\)/m);
    expect(await config('publish', '--values', '{}', '--if-version', '1')).toMatchObject({
      code: 'CONFIG_CONFLICT',
    });
    expect(await config('publish', '--values', '{}', '--share', '7')).toMatchObject({
      code: 'INVALID_OPTION',
    });
    expect(await config('rollback', '--version', '99')).toMatchObject({ code: 'CONFIG_NO_VERSION' });
  });

  it('lets each token do what it was granted, and nothing after it was revoked', async () => {
    const reader = await grantAccess(backend, { name: 'bob', role: 'reader', namespaces: ['stock'] });
    const get = (token: string, namespace: string): Promise<unknown> =>
      run(configMain, token, 'get', '--namespace', namespace);
    expect(await get(reader, 'stock')).toEqual({ values: {}, trials: [] });
    expect(await get(reader, 'shop')).toMatchObject({ code: 'FORBIDDEN' });
    expect(await run(configMain, reader, 'publish', '--namespace', 'stock', '--values', '{}')).toMatchObject({
      code: 'FORBIDDEN',
    });
    expect(await run(namingMain, reader, 'list')).toMatchObject({ code: 'FORBIDDEN' });
    for (const wrong of ['', 'bob', 'bob.', `${reader}x`, 'nobody.x'])
      expect(await get(wrong, 'stock')).toMatchObject({ code: 'UNAUTHORIZED' });
    await revokeAccess(backend, 'bob');
    expect(await get(reader, 'stock')).toMatchObject({ code: 'UNAUTHORIZED' });
  });

  it('refuses bad values, encrypts secrets, and keeps an audit log without them', async () => {
    const token = await grantAccess(
      backend,
      { name: 'kim', role: 'publisher', namespaces: ['*'] },
      { author: 'root' },
    );
    const publish = (namespace: string, values: string) =>
      run(configMain, token, 'publish', '--namespace', namespace, '--values', values);
    expect(await publish('bank', '{"limit":"many"}')).toMatchObject({ code: 'CONFIG_INVALID' });
    expect(await publish('bank', '{"constructor":1}')).toMatchObject({ code: 'INVALID_OPTION' });
    expect(await publish('unknown', '{"limit":1}')).toMatchObject({ code: 'NOT_FOUND' });
    await publish('bank', '{"banner":"open sesame"}');
    await publish('bank', '{"limit":2}');
    expect(JSON.stringify(await backend.get(''))).not.toContain('open sesame');
    await revokeAccess(backend, 'lee', { author: 'root' });
    const lines = await linesOf(configMain, token, 'audit');
    expect(lines.slice(0, 4).map((line) => line.replace(/^#\d+: \S+ /, ''))).toEqual([
      'root: revoke lee: all access',
      'kim: publish bank: version 2 changes limit',
      'kim: publish bank: version 1 has banner',
      'root: grant kim: publisher of *',
    ]);
    expect(await run(configMain, token, 'audit')).toHaveProperty('records.0.action', 'revoke');
    expect(await run(configMain, '', 'audit')).toMatchObject({ code: 'UNAUTHORIZED' });
  });

  it('lists services, and streams each change', async () => {
    const token = await grantAccess(backend, { name: 'ops', role: 'reader', namespaces: ['*'] });
    await using naming = await openNaming({ backend });
    await naming.register('stock', { address: 'http://10.0.0.7' });
    expect(await linesOf(namingMain, token, 'list')).toEqual(['stock: http://10.0.0.7']);
    expect(await run(namingMain, token, 'list')).toMatchObject({
      stock: [{ address: 'http://10.0.0.7' }],
    });

    const lines: string[] = [];
    const print = (line: string): unknown => lines.push(line);
    const watching = namingMain(['watch', '--url', url, '--token', token], { out: print, error: print });
    await expect.poll(() => lines).toHaveLength(1);
    await naming.register('shop', { address: 'http://10.0.0.8' });
    await expect.poll(() => lines.at(-1)).toBe('{"shop":"http://10.0.0.8","stock":"http://10.0.0.7"}');
    server.closeAllConnections();
    expect(await watching).toBe(1);
  });

  it('finds instances by name in the address of a request', async () => {
    const token = await grantAccess(backend, { name: 'web', role: 'reader', namespaces: ['*'] });
    await using naming = await openNaming({ backend });
    await naming.register('centre', { address: `${url}/` });
    await expect.poll(() => naming.lookup('centre')).toHaveLength(1);
    const headers = { authorization: `Bearer ${token}` };
    const response = await serviceFetch(naming)('http://centre/naming', { headers });
    expect(await response.json()).toMatchObject({ centre: [{ address: `${url}/` }] });
    expect((await serviceFetch(naming)(`${url}/naming`, { headers })).status).toBe(200);
  });

  it('answers bad requests with an error, and goes on', async () => {
    const token = await grantAccess(backend, { name: 'eve', role: 'publisher', namespaces: ['shop'] });
    const headers = { authorization: `Bearer ${token}` };
    const post = async (path: string, body: string): Promise<number> =>
      (await fetch(`${url}/${path}`, { method: 'POST', headers, body })).status;
    expect(await post('config/shop', 'no JSON')).toBe(400);
    expect(await post('config/shop', '{"values":"text"}')).toBe(400);
    expect(await post('config/shop', '{"value":{}}')).toBe(400);
    expect(await post('config/shop', '[]')).toBe(400);
    for (const size of [1_100_000, 3_000_000])
      expect(await post('config/shop', `"${'x'.repeat(size)}"`)).toBe(413);
    expect(await post('elsewhere', '{}')).toBe(404);
    expect((await fetch(`${url}/config/%`, { headers })).status).toBe(400);
    expect((await fetch(`${url}/config/shop`, { headers })).status).toBe(200);
  });
});

describe('an operator', () => {
  const operator = async (namespace: string) => {
    const token = await grantAccess(backend, { name: namespace, role: 'publisher', namespaces: ['*'] });
    const headers = { authorization: `Bearer ${token}` };
    return {
      token,
      headers,
      config: (...args: string[]) => run(configMain, token, ...args, '--namespace', namespace),
      /** The lines that it prints without `--json`, by their labels. */
      shown: async (...args: string[]) =>
        Object.fromEntries(
          (await linesOf(configMain, token, ...args, '--namespace', namespace)).map((line) =>
            line.split(/: (.*)/, 2),
          ),
        ),
      post: async (path: string, body: unknown) => {
        const text = typeof body === 'string' ? body : JSON.stringify(body);
        return (await fetch(`${url}/config/${namespace}${path}`, { method: 'POST', headers, body: text }))
          .status;
      },
    };
  };

  it('runs two trials, which no mistyped request or option ends', async () => {
    const { config, shown, post } = await operator('trials');
    await post('', { values: { limit: 5 }, to: { share: 0.1, labels: { zone: 'a' } } });
    const mistakes = [
      post('/roll-back', { version: 1 }),
      post('/history', {}),
      post('', { version: 1 }),
      post('', {}),
    ];
    expect(await Promise.all(mistakes)).toEqual([404, 405, 400, 400]);
    expect(await config('publish', '--values', '{}', '--share', '')).toMatchObject({
      code: 'INVALID_OPTION',
    });
    await config('set', '--key', 'banner', '--value', '"Sale!"', '--share', '0.2');
    await config('widen', '--key', 'limit', '--share', '0.5');
    expect(await shown('trials')).toEqual({
      limit: '5 for {"labels":{"zone":"a"},"share":0.5}',
      banner: '"Sale!" for {"share":0.2}',
    });
    await config('promote', '--key', 'limit');
    expect(await config('abort', '--key', 'banner')).toEqual({ version: 5, limit: '5' });
    expect(await config('abort', '--key', 'banner')).toMatchObject({ code: 'CONFIG_NO_TRIAL' });
    for (const option of ['--from', '--to'])
      expect(await config('diff', option, '999')).toMatchObject({ code: 'CONFIG_NO_VERSION' });
  });

  it('never sees the value of a trial as the one for everybody', async () => {
    const { config, shown } = await operator('shown');
    await config('set', '--key', 'limit', '--value', '7');
    const limit = { limit: '7', 'limit (trial)': '20 for {"share":0.1}' };
    const banner = { 'banner (trial)': '"Sale!" for {"share":0.2}' };
    await config('set', '--key', 'banner', '--value', '"Sale!"', '--share', '0.2');
    expect(await config('set', '--key', 'limit', '--value', '20', '--share', '0.1')).toEqual({
      version: 3,
      ...limit,
      ...banner,
    });
    expect(await shown('get')).toEqual({ ...limit, ...banner });
    expect(await shown('get', '--key', 'limit')).toEqual(limit);
    expect(await shown('get', '--key', 'banner')).toEqual(banner);
  });

  it('sees what a file would change, publishes that, and unsets a key', async () => {
    const { config } = await operator('files');
    const folder = await mkdtemp(join(tmpdir(), 'apply-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const file = join(folder, 'shop.yaml');
    await writeFile(file, 'limit: 20\nbanner: Sale!\n');
    await config('set', '--key', 'limit', '--value', '20');
    const changes = { banner: '(none) → "Sale!"' };
    expect(await config('apply', '--file', file)).toEqual({
      changes,
      published: 'nothing yet: repeat with --yes --if-version 1',
    });
    expect(await config('apply', '--file', file, '--yes', '--if-version', '0')).toMatchObject({
      code: 'CONFIG_CONFLICT',
    });
    expect(await config('apply', '--file', file, '--yes')).toEqual({ changes, published: 'version 2' });
    expect(await config('apply', '--file', file, '--yes')).toMatchObject({ changes: {} });
    expect(await config('unset', '--key', 'limit')).toEqual({ version: 3, banner: '"Sale!"' });
  });

  it('applies a file whose keys are spelt as a layer may spell them, but not two for one key', async () => {
    const { config } = await operator('spelt');
    const folder = await mkdtemp(join(tmpdir(), 'apply-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const file = join(folder, 'shop.json');
    await writeFile(file, '{"Limit": 5}');
    expect(await config('apply', '--file', file, '--yes')).toMatchObject({ published: 'version 1' });
    for (const text of ['{"Limit": 6, "limit": 7}', '{"Limit": 6, "LIMIT": 7}', '{"limt": 6}']) {
      await writeFile(file, text);
      expect(await config('apply', '--file', file, '--yes')).toMatchObject({ code: 'INVALID_OPTION' });
    }
    expect(await config('get')).toMatchObject({ values: { limit: 5 } });
  });

  it('evicts an instance, which a reader may not', async () => {
    const { token } = await operator('evictor');
    await using naming = await openNaming({ backend, onError: () => undefined });
    const { lost } = await naming.register('mail', { id: 'sick', address: 'x' });
    expect(await run(namingMain, token, 'instances', '--service', 'mail')).toEqual({ sick: 'x' });
    const evict = ['evict', '--service', 'mail', '--id', 'sick'];
    const reader = await grantAccess(backend, { name: 'rita', role: 'reader', namespaces: ['*'] });
    expect(await run(namingMain, reader, ...evict)).toMatchObject({ code: 'FORBIDDEN' });
    await run(namingMain, token, ...evict);
    await expect.poll(() => lost.aborted).toBe(true);
    expect(await run(namingMain, token, ...evict)).toMatchObject({ code: 'CONFIG_NO_INSTANCE' });
  });

  it('gets nothing more from a watch after the token was revoked', async () => {
    const { token, post } = await operator('guards');
    const reader = await grantAccess(backend, { name: 'gone', role: 'reader', namespaces: ['guards'] });
    await post('', { values: { limit: 1 } });
    const lines: string[] = [];
    const output = { out: (line: string) => void lines.push(line), error: () => undefined };
    const watching = configMain(['watch', '--namespace', 'guards', '--url', url, '--token', reader], output);
    await expect.poll(() => lines).toHaveLength(1);
    await revokeAccess(backend, 'gone');
    await post('', { values: { limit: 2 } });
    expect([await watching, lines.length]).toEqual([1, 1]);

    const odd = [
      { values: {}, note: { toString: 1 } },
      { values: {}, to: { labels: null } },
      `{"values":{"limit":${'['.repeat(50_000)}${']'.repeat(50_000)}}}`,
    ];
    for (const body of odd) expect(await post('', body)).toBe(400);
    const stored = JSON.stringify({ version: 1, values: {}, at: 0, note: { toString: 1 } });
    await backend.publish([{ key: 'config/odd/history/00000001', value: stored }]);
    expect((await linesOf(configMain, token, 'audit')).join('\n')).toContain('publish odd');
  });

  it('publishes through a server that has parsed the body already', async () => {
    const { post } = await operator('guards');
    const handler = configHandler({ backend, configs });
    server.removeAllListeners('request').on('request', (request, response) => {
      void json(request).then((body) => handler(Object.assign(request, { body }), response));
    });
    expect(await post('', { values: { limit: 3 } })).toBe(200);
  });
});
