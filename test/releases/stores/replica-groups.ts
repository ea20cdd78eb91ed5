// Replicas with keys that expire, and groups whose members have changed.
import assert from 'node:assert/strict';
import type { ReplicaStore } from '@quorate/replication-adapters';
import type { Dialect } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import type { Site } from '../site.js';
import { HOUR_MS, ORDER, type Store, until } from '../store.js';
import { openConsensus, openStore } from './replicas.js';

type Mode = 'primary' | 'quorum' | 'multi-primary' | 'causal';

/** Returns a function that starts the nodes of one group. Their option `members` never changes. */
export async function openGroup(site: Site, mode: Mode, members: readonly string[]) {
  const { replicate } = await import('@quorate/replication-adapters');
  const { runtime } = site;
  const network = createMemoryNetwork({ runtime });
  return async (self: string, store: ReplicaStore) => {
    const transport = createTransport(network.link(self), { runtime });
    const options = { members, join: !members.includes(self), transport, store, timeoutMs: 120_000 };
    const node = await replicate({ ...options, mode: mode as 'primary', onError: () => undefined });
    site.atEnd(() => node.close({ drainMs: 0 }));
    return node;
  };
}

/** One key expires before the data is read, and one after. With a primary, a transaction follows them. */
const expiring = (mode: Mode, kind: Dialect | 'redis'): Store<number> => ({
  name: `expiring-${mode}-${kind}`,
  since: 3,
  goldenOnly: true,
  async write(site) {
    const node = await (await openGroup(site, mode, ['a']))('a', await openStore(site, kind, 'a'));
    const expiresAt = site.runtime.now() + 3 * HOUR_MS;
    await node.write('short', 1, { ttlMs: HOUR_MS });
    await node.write('long', ORDER, { expiresAt: new Date(expiresAt) });
    await node.write('lasting', 1, { ttlMs: HOUR_MS });
    if (mode === 'primary')
      await node.transact([
        { type: 'write', key: 'lasting', value: 2 },
        { type: 'delete', key: 'absent' },
      ]);
    else await node.write('lasting', 2);
    await node.close();
    return expiresAt;
  },
  async read(site, expiresAt) {
    const { runtime } = site;
    site.runtime = { ...runtime, now: () => runtime.now() + 2 * HOUR_MS };
    const node = await (await openGroup(site, mode, ['a']))('a', await openStore(site, kind, 'a'));
    const found = [];
    for (const key of ['short', 'long', 'lasting']) found.push(await node.read(key));
    assert.deepEqual(
      found.map((one) => [one.value, one.expiresAt && Number(one.expiresAt)]),
      [
        [undefined, undefined],
        [ORDER, expiresAt],
        [2, undefined],
      ],
    );
  },
});

/** Keys that expire, one in a snapshot and one in the log after it. */
const expiringInLog: Store = {
  name: 'expiring-consensus',
  since: 3,
  async write(site) {
    const { log, close, values } = await openConsensus(site, 'node');
    await values.write('before', ORDER, { ttlMs: HOUR_MS });
    await log.snapshot();
    await values.write('after', ORDER, { ttlMs: HOUR_MS });
    await close();
  },
  async read(site) {
    const { values } = await openConsensus(site, 'node');
    for (const key of ['before', 'after']) {
      const { value, expiresAt } = await values.read(key);
      const leftMs = Number(expiresAt) - site.runtime.now();
      assert.deepEqual(value, ORDER);
      assert.ok(leftMs > HOUR_MS / 2 && leftMs < 2 * HOUR_MS, `${key} has ${leftMs} ms left`);
    }
  },
};

/** A store that answers no call once `isStalled` holds. */
function stalling(store: ReplicaStore, isStalled: () => boolean): ReplicaStore {
  return new Proxy(store, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      return (...args: unknown[]): unknown =>
        name !== 'close' && isStalled() ? new Promise(() => undefined) : member.apply(target, args);
    },
  });
}

/** The group a, b has replaced a by c, and is in the middle of adding d. */
const changedMembers = (mode: Mode, kind: Dialect | 'redis'): Store => ({
  name: `members-${mode}-${kind}`,
  since: 3,
  goldenOnly: true,
  async write(site) {
    const start = await openGroup(site, mode, ['a', 'b']);
    const [first, second] = [await openStore(site, kind, 'a'), await openStore(site, kind, 'b')];
    const [a, b] = await Promise.all([start('a', first), start('b', second)]);
    await a.write('before', ORDER);
    await start('c', await openStore(site, kind, 'c'));
    await b.changeMembers({ add: ['c'], remove: ['a'] });
    await a.close();
    await b.write('after', 2);
    const isChanging = (): boolean => b.status().change !== undefined;
    await start('d', stalling(await openStore(site, kind, 'd'), isChanging));
    b.changeMembers({ add: ['d'] }).catch(() => undefined);
    await until('the change to wait for d', () => b.status().change?.waitingFor.join() === 'd');
  },
  async read(site) {
    const start = await openGroup(site, mode, ['a', 'b']);
    const stores = new Map<string, ReplicaStore>();
    for (const name of ['b', 'c', 'd']) stores.set(name, await openStore(site, kind, name));
    const nodes = await Promise.all([...stores].map(([name, store]) => start(name, store)));
    await until('the end of the change', () =>
      nodes.every((node) => {
        const { members, change, complete } = node.status();
        return members.join() === 'b,c,d' && change === undefined && complete;
      }),
    );
    for (const node of nodes) {
      const valueOf = async (key: string) => (await node.read(key, { level: 'newest' })).value;
      assert.deepEqual([await valueOf('before'), await valueOf('after')], [ORDER, 2]);
    }
    await nodes[2]?.write('new', 3);
  },
});

export const replicaGroupStores: Store[] = [
  expiring('primary', 'postgres'),
  expiring('quorum', 'mysql'),
  expiring('multi-primary', 'redis'),
  expiring('causal', 'sqlite'),
  expiringInLog,
  changedMembers('primary', 'sqlite'),
  changedMembers('quorum', 'redis'),
];
