// @tier slow
import { type Backend, openConfig, openNaming } from '@quorate/config-and-naming';
import { backendConformance } from '@quorate/config-and-naming/conformance';
import { etcdBackend } from '@quorate/config-and-naming/etcd';
import { isolated } from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

// A server of its own: revisions and compaction belong to the whole store.
const server = await isolated('etcd');
const client = new Etcd3({ hosts: server.url });
afterAll(async () => {
  client.close();
  await server.stop();
});
let worlds = 0;
const fresh = () => etcdBackend(client, { prefix: `wörld-${String(++worlds)}/` });

backendConformance({
  name: 'etcd',
  runner: { describe, it },
  beyondHistory: 3,
  setup() {
    const backend = fresh();
    const compact = async () => client.kv.compact({ revision: (await backend.get('')).revision });
    return Promise.resolve({ backend, compact, close: () => Promise.resolve() });
  },
});

describe('in etcd', () => {
  it('a publish that the client repeats takes effect once, and is no conflict', async () => {
    const backend = fresh();
    const send = client.kv.txn.bind(client.kv);
    vi.spyOn(client.kv, 'txn').mockImplementationOnce((request) => send(request).then(() => send(request)));
    const result = await backend.publish([{ key: 'key', value: 'x', ifRevision: 0 }]);
    expect(result).toEqual({ state: 'published', revision: (await backend.get('')).entries[0]?.revision });
  });

  it('a publish whose lease ends on the way takes a new one', async () => {
    const grant = client.leaseClient.leaseGrant.bind(client.leaseClient);
    vi.spyOn(client.leaseClient, 'leaseGrant').mockImplementationOnce(async (request) => {
      const lease = await grant(request);
      await client.leaseClient.leaseRevoke({ ID: lease.ID });
      return lease;
    });
    expect((await fresh().publish([{ key: 'key', value: 'x' }])).state).toBe('published');
  });

  it('an entry keeps its revision on a longer lease, and a watch says that nothing changed', async () => {
    const backend = fresh();
    const { revision } = await backend.publish([{ key: 'key', value: 'x', ttlMs: 600_000 }]);
    await backend.renew(['key'], 900_000);
    expect((await backend.get('')).entries).toEqual([{ key: 'key', value: 'x', revision }]);
    const events = backend.watch('', revision)[Symbol.asyncIterator]();
    expect((await events.next()).value).toMatchObject({ type: 'current' });
    await events.return?.();
    expect((await backend.publish([{ key: 'key', value: 'y', ifRevision: revision }])).state).toBe(
      'published',
    );
  });

  it('more than 4 MB can be read, and caught up with', async () => {
    const backend = fresh();
    const { revision } = await backend.publish(
      Array.from({ length: 40 }, (_, at) => ({ key: `small/${String(at)}`, value: 'x' })),
    );
    for (let count = 0; count < 18; count++)
      await backend.publish([{ key: `large/${String(count)}`, value: 'x'.repeat(262_144) }]);
    expect((await backend.get('')).entries).toHaveLength(58);
    const seen = new Set<string>();
    for await (const event of backend.watch('large/', revision)) {
      if (event.type !== 'current') for (const { key } of event.entries) seen.add(key);
      if (seen.size === 18) break;
    }
  });

  it('a position is not resumed in a store that is empty, was set back, or went on differently', async () => {
    const servers = await Promise.all([isolated('etcd'), isolated('etcd')]);
    const clients = servers.map(({ url }) => new Etcd3({ hosts: url }));
    onTestFinished(async () => {
      for (const one of clients) one.close();
      await Promise.all(servers.map((one) => one.stop()));
    });
    const [ours, restored] = clients.map((one) => etcdBackend(one)) as [Backend, Backend];
    for (const value of ['backed up', 'lost']) await ours.publish([{ key: 'key', value }]);
    const { revision, history } = await ours.get('');
    for (const value of [undefined, 'backed up', 'another']) {
      if (value !== undefined) await restored.publish([{ key: 'key', value }]);
      const events = restored.watch('', revision, { history })[Symbol.asyncIterator]();
      const entries = value === undefined ? [] : [{ value }];
      expect((await events.next()).value).toMatchObject({ type: 'resync', diverged: true, entries });
      await events.return?.();
    }
    expect((await restored.get('')).revision).toBe(revision);
  });

  it('services answer while the server is away, and follow again after its restart', async () => {
    const errors: Error[] = [];
    const shared = {
      backend: fresh(),
      startTimeoutMs: 30_000,
      onError: (error: Error) => errors.push(error),
    };
    await using config = await openConfig({
      ...shared,
      namespace: 'shop',
      schemas: { limit: z.number().default(1) },
    });
    await using naming = await openNaming(shared);
    await naming.register('stock', { address: 'x', ttlMs: 600_000 });
    const soon = <T>(read: () => T) => expect.poll(read, { interval: 200 });
    await soon(() => naming.lookup('stock')).toHaveLength(1);
    await server.restart();
    await soon(() => errors.length).toBeGreaterThan(0);
    expect(config.get('limit')).toBe(1);
    await soon(() => config.publish({ limit: 2 })).toBeDefined();
    await soon(() => config.get('limit')).toBe(2);
    expect(naming.lookup('stock')).toMatchObject([{ confirmed: true }]);
  });
});
