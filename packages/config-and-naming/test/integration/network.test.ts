import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { followPeers, openNaming } from '@quorate/config-and-naming';
import { broadcastBackend } from '@quorate/config-and-naming/broadcast';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { serviceInterceptor } from '@quorate/config-and-naming/undici';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { Agent, fetch, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';

/** Answers with its name and the path. A response to `/open` never ends. */
async function serve(name: string): Promise<string> {
  const server = createServer(({ url = '' }, response) => {
    response.setHeader('instance', name).write(url);
    if (!url.endsWith('/open')) response.end();
  }).listen(0, '127.0.0.1');
  onTestFinished(() => {
    server.close().closeAllConnections();
  });
  await once(server, 'listening');
  return `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
}

async function node(self: string, { clusterId = 'shop', secret = 'the key of this cluster, 32 bytes' } = {}) {
  const link = createTcpLink({ self, clusterId, auth: { secret }, listen: { port: 0 }, peers: {} });
  const transport = createTransport(link);
  const backend = broadcastBackend(transport, { startMs: 0 });
  onTestFinished(() => backend.close().then(() => transport.close()));
  await transport.start();
  const keys = async () => (await backend.get('')).entries.map(({ key }) => key).sort();
  return { id: self, link, backend, keys, address: `127.0.0.1:${String(link.address()?.port)}` };
}

it('a dispatcher calls services by name, and avoids an instance while its response is open', async () => {
  await using naming = await openNaming({ backend: memoryBackend() });
  for (const id of ['a', 'b']) await naming.register('stock', { id, address: `${await serve(id)}/v1/` });
  await expect.poll(() => naming.lookup('stock')).toHaveLength(2);
  const dispatcher = new Agent().compose(serviceInterceptor(naming, { strategy: 'least-load' }));
  const open = await fetch('http://stock/open', { dispatcher });
  const busy = open.headers.get('instance');
  for (let count = 0; count < 20; count++) {
    const { headers, body } = await request('http://stock/items?id=7', { dispatcher });
    expect(await body.text()).toBe('/v1/items?id=7');
    expect(headers['instance']).not.toBe(busy);
  }
  await open.body?.cancel();
  await expect.poll(() => naming.pick('stock', { strategy: 'least-load' })?.id).toBe(busy);
  const direct = { dispatcher } as unknown as RequestInit;
  expect(await (await globalThis.fetch('http://stock/own', direct)).text()).toBe('/v1/own');
  expect(await (await fetch(`${await serve('c')}/plain`, { dispatcher })).text()).toBe('/plain');
  await dispatcher.destroy();
});

it('links find each other in the registry, and only nodes with the name and key of the cluster publish', async () => {
  const refusals: string[] = [];
  const hear = (event: unknown): void => void refusals.push(JSON.stringify(event));
  subscribe('quorate:transport:tcp-refused', hear);
  onTestFinished(() => void unsubscribe('quorate:transport:tcp-refused', hear));
  await using naming = await openNaming({ backend: memoryBackend() });
  await naming.register('nodes', { id: 'broken', address: 'no address' });
  const errors: Error[] = [];
  const nodes = await Promise.all([
    node('a'),
    node('b'),
    node('stranger', { clusterId: 'bank' }),
    node('keyless', { secret: 'the key of some other cluster, 32 bytes' }),
  ]);
  for (const { id, link, address, backend } of nodes) {
    await backend.publish([{ key: id, value: 'x' }]);
    followPeers(link, naming, 'nodes', { onError: (error) => errors.push(error) });
    await naming.register('nodes', { id, address });
  }
  await expect.poll(() => refusals.join()).toMatch(/cluster/);
  await expect.poll(() => refusals.join()).toMatch(/auth/);
  await expect
    .poll(() => Promise.all(nodes.map(({ keys }) => keys())))
    .toEqual([['a', 'b'], ['a', 'b'], ['stranger'], ['keyless']]);
  expect(errors).not.toEqual([]);
});
