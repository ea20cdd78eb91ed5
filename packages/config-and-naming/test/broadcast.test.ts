import { type Config, openConfig, openNaming } from '@quorate/config-and-naming';
import { type BroadcastBackend, broadcastBackend } from '@quorate/config-and-naming/broadcast';
import { backendConformance } from '@quorate/config-and-naming/conformance';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport, type MemoryNetwork } from '@quorate/transport';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { during } from './during.js';

async function world(ids: readonly string[]) {
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const errors: unknown[] = [];
  const start = async (id: string) => {
    const transport = createTransport(network.link(id), { runtime });
    const backend = broadcastBackend(transport, { onError: (error) => errors.push(error) });
    await transport.start();
    return { id, transport, backend };
  };
  const nodes = await Promise.all(ids.map(start));
  const stop = async (): Promise<void> => {
    for (const { backend, transport } of nodes) {
      await backend.close();
      await transport.close({ drainMs: 0 });
    }
  };
  return { runtime, network, nodes, errors, start, stop };
}

backendConformance({
  name: 'broadcast',
  runner: { describe, it },
  async setup() {
    const { runtime, nodes, stop } = await world(['a', 'b', 'c']);
    const { backend } = nodes[1] as { readonly backend: BroadcastBackend };
    return { runtime, backend, close: stop };
  },
});

const schemas = { limit: z.number().default(0), banner: z.string().default('') };

function configs(
  runtime: VirtualRuntime,
  nodes: readonly { readonly backend: BroadcastBackend }[],
): Promise<Config<typeof schemas>[]> {
  const opening = nodes.map(({ backend }) =>
    openConfig({ backend, runtime, namespace: 'shop', schemas, onError: () => undefined }),
  );
  return during(runtime, Promise.all(opening));
}

/** Cuts one node off, or connects it again. */
function cut(
  network: MemoryNetwork,
  how: 'sever' | 'restore',
  lonely: string,
  others: readonly string[],
): void {
  for (const other of others) network[how](lonely, other);
}

describe('a configuration by broadcast', () => {
  it('works on both sides of a cut network, and becomes the same again', async () => {
    const { runtime, network, nodes, errors, stop } = await world(['a', 'b', 'c']);
    const fleet = await configs(runtime, nodes);
    const [a, , c] = fleet as [Config<typeof schemas>, unknown, Config<typeof schemas>];
    const all = (holds: (config: Config<typeof schemas>) => boolean): Promise<void> =>
      runtime.runUntil(() => fleet.every(holds), 60_000);
    await a.publish({ limit: 1 });
    await all((config) => config.get('limit') === 1);

    cut(network, 'sever', 'c', ['a', 'b']);
    await a.publish({ limit: 2, banner: 'a' });
    await runtime.advance(10);
    expect(c.get('limit')).toBe(1);
    await c.publish({ limit: 3 });
    expect(c.get('limit')).toBe(3);
    await all((config) => config.get('limit') > 1);

    const health = () => nodes.map(({ backend }) => backend.health().status);
    expect(health()).toEqual(['working', 'working', 'degraded']);

    cut(network, 'restore', 'c', ['a', 'b']);
    await all((config) => config.get('limit') === 3 && config.get('banner') === '');
    expect(health()).toEqual(['working', 'working', 'working']);
    expect(errors).toEqual([]);
    await Promise.all(fleet.map((config) => config.close()));
    await stop();
  });

  it('reaches a node that starts later, before it publishes anything itself', async () => {
    const { runtime, nodes, start, stop } = await world(['a', 'b']);
    const [a] = await configs(runtime, nodes);
    await a?.publish({ limit: 7, banner: 'x' });
    const late = await start('late');
    const [config] = await configs(runtime, [late]);
    expect(config?.get('limit')).toBe(7);
    expect(await config?.publish({ limit: 8 })).toMatchObject({
      version: 2,
      values: { limit: 8, banner: 'x' },
    });
    await runtime.runUntil(() => a?.get('limit') === 8);
    await late.backend.close();
    await late.transport.close({ drainMs: 0 });
    await stop();
  });

  it('does not bring back what was deleted while a node was away', async () => {
    const { runtime, network, nodes, stop } = await world(['a', 'b']);
    const [a, b] = nodes.map(({ backend }) => backend) as [BroadcastBackend, BroadcastBackend];
    await during(runtime, a.publish([{ key: 'k', value: 'v' }]));
    await runtime.advance(10);
    network.sever('a', 'b');
    await a.publish([{ key: 'k', value: null }]);
    await runtime.advance(60_000);
    expect((await b.get('')).entries).toHaveLength(1);
    network.restore('a', 'b');
    await runtime.advance(10_000);
    expect((await a.get('')).entries).toEqual([]);
    expect((await b.get('')).entries).toEqual([]);
    await stop();
  });

  it('reads messages of version 1', async () => {
    const { runtime, nodes, errors, stop } = await world(['a', 'b']);
    const [a, b] = nodes as [(typeof nodes)[0], (typeof nodes)[0]];
    const text =
      '{"writes":[{"key":"k","value":"v","at":"016f5e66e8000000-b","ttlMs":5000},{"key":"gone","value":null,"at":"016f5e66e8000001-b"}],"complete":true}';
    b.transport.send('a', 'quorate-config', Buffer.concat([Uint8Array.of(1), Buffer.from(text)]));
    await runtime.advance(10);
    expect((await during(runtime, a.backend.get(''))).entries).toEqual([
      { key: 'k', value: 'v', revision: 1 },
    ]);
    expect(errors).toEqual([]);
    await stop();
  });

  it('refuses bytes that are none of its messages, and a time far ahead', async () => {
    const { runtime, nodes, errors, stop } = await world(['a', 'b']);
    const [a, b] = nodes as [(typeof nodes)[0], (typeof nodes)[0]];
    const write = { key: 'k', value: 'v', at: 'ffffffffffff0000-b' };
    const packets = [null, {}, { writes: 'k' }, { writes: [{ ...write, at: 'x' }] }, { writes: [write] }];
    for (const packet of packets)
      b.transport.send(
        'a',
        'quorate-config',
        Buffer.concat([Uint8Array.of(1), Buffer.from(JSON.stringify(packet))]),
      );
    b.transport.send('a', 'quorate-config', Uint8Array.of(2, 3));
    await runtime.advance(10);
    expect(errors).toHaveLength(packets.length + 1);
    expect((await during(runtime, a.backend.get(''))).entries).toEqual([]);
    await stop();
  });
});

it('instances find each other by broadcast, and dead ones leave the list', async () => {
  const { runtime, nodes, stop } = await world(['a', 'b', 'c']);
  const opening = nodes.map(({ backend }) => openNaming({ backend, runtime, onError: () => undefined }));
  const fleet = await during(runtime, Promise.all(opening));
  for (const [index, naming] of fleet.entries())
    await naming.register('stock', { id: String(index), address: 'x', ttlMs: 3_000 });
  await runtime.advance(60_000);
  expect(fleet.map((naming) => naming.lookup('stock').length)).toEqual([3, 3, 3]);
  const [, , dead] = nodes;
  await dead?.transport.close({ drainMs: 0 });
  await runtime.advance(3_100);
  expect(fleet.slice(0, 2).map((naming) => naming.lookup('stock').length)).toEqual([2, 2]);
  await Promise.all(fleet.map((naming) => naming.close()));
  await stop();
});
