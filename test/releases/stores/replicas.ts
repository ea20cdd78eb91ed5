import assert from 'node:assert/strict';
import { join } from 'node:path';
import { KvMachine } from '@quorate/replicated-log/kv';
import type { ReplicaStore } from '@quorate/replication-adapters';
import type { Dialect } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { openNode } from '../node.js';
import type { Site } from '../site.js';
import { ORDER, type Store } from '../store.js';

type Mode = 'primary' | 'quorum' | 'multi-primary' | 'causal';

interface Values {
  write(key: string, value: unknown): Promise<unknown>;
  delete(key: string): Promise<unknown>;
  read(key: string): Promise<{ readonly value: unknown }>;
}

export async function openStore(site: Site, kind: Dialect | 'redis', name: string): Promise<ReplicaStore> {
  if (kind === 'redis')
    return (await import('@quorate/replication-adapters/redis')).redisStore(await site.redis(), { name });
  const { replicationSchema, sqlStore } = await import('@quorate/replication-adapters/sql');
  return sqlStore(await site.database(kind, replicationSchema), { name });
}

async function groupOptions(site: Site, store: ReplicaStore) {
  const { runtime } = site;
  const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
  return {
    kit: await import('@quorate/replication-adapters'),
    options: { members: ['a'], transport, store },
  };
}

export async function openReplica(
  site: Site,
  mode: Mode,
  store: ReplicaStore,
): Promise<Values & { close(): Promise<void> }> {
  const { kit, options } = await groupOptions(site, store);
  const replica = await kit.replicate({ ...options, mode: mode as 'primary' });
  site.atEnd(() => replica.close());
  return replica;
}

export async function fill(values: Values, halfway: () => Promise<unknown>): Promise<void> {
  await values.write('kept', ORDER);
  await values.write('changed', 1);
  await values.write('deleted', 1);
  await halfway();
  await values.write('changed', 2);
  await values.delete('deleted');
}

export async function check(values: Values): Promise<void> {
  const valueOf = async (key: string) => (await values.read(key)).value;
  await values.write('new', 1);
  assert.deepEqual(await Promise.all(['kept', 'changed', 'deleted'].map(valueOf)), [ORDER, 2, undefined]);
  await values.write('changed', 3);
  assert.equal(await valueOf('changed'), 3);
}

export async function openBackup(site: Site) {
  const kit = await import('@quorate/replication-adapters/backup');
  return { ...kit, storage: kit.folderStorage(join(site.folder, 'backup')) };
}

/** A copy and a backup with two points. The mode decides the format of values, and the store the layout. */
const replica = (mode: Mode, kind: Dialect | 'redis'): Store => ({
  name: `replica-${mode}-${kind}`,
  since: 2,
  async write(site) {
    const { backup, storage } = await openBackup(site);
    const store = await openStore(site, kind, 'a');
    const values = await openReplica(site, mode, store);
    await fill(values, () => backup(store, storage));
    await backup(store, storage);
    await values.close();
  },
  async read(site) {
    await check(await openReplica(site, mode, await openStore(site, kind, 'a')));
    const { restore, verifyBackup, storage } = await openBackup(site);
    await verifyBackup(storage);
    const restored = await openStore(site, kind, 'restored');
    await restore(storage, restored);
    await check(await openReplica(site, mode, restored));
  },
});

async function openMerging(site: Site) {
  const { kit, options } = await groupOptions(site, await openStore(site, 'sqlite', 'a'));
  const values = await kit.replicate({ ...options, mode: 'multi-primary' });
  site.atEnd(() => values.close());
  return values;
}

const mergingValues: Store = {
  name: 'replica-merging-values',
  since: 2,
  async write(site) {
    const values = await openMerging(site);
    await values.counter('visits').add(5);
    await values.set('tags').add(['red', 'blue']);
    await values.map('ann').set('city', 'Oslo');
    await values.close();
  },
  async read(site) {
    const values = await openMerging(site);
    await values.counter('visits').add(1);
    assert.equal(await values.counter('visits').value(), 6);
    assert.deepEqual([...(await values.set('tags').values())].sort(), ['blue', 'red']);
    assert.equal((await values.map('ann').entries()).get('city'), 'Oslo');
  },
};

export async function openConsensus(site: Site, folder: string) {
  const { replicate } = await import('@quorate/replication-adapters');
  const { log, close } = await openNode(site, new KvMachine(), { folder });
  return { log, close, values: await replicate({ mode: 'consensus', log }) };
}

const consensus: Store = {
  name: 'replica-consensus',
  since: 2,
  async write(site) {
    const { backup, storage } = await openBackup(site);
    const { log, close, values } = await openConsensus(site, 'node');
    await fill(values, () => log.snapshot());
    await backup(log, storage);
    await close();
  },
  async read(site) {
    await check((await openConsensus(site, 'node')).values);
    const { restore, storage } = await openBackup(site);
    const { log, values } = await openConsensus(site, 'restored');
    await restore(storage, log);
    await check(values);
  },
};

/** The backups of a log with one entry for each key of a transaction, and a log that remembers being restored from them. */
const restoredLog: Store = {
  name: 'replica-restored-log',
  since: 5,
  async write(site) {
    const { replicate } = await import('@quorate/replication-adapters');
    const { backup, restore, storage } = await openBackup(site);
    const { log, close } = await openConsensus(site, 'node');
    const values = await replicate({ mode: 'consensus', log, transactions: true });
    await values.transact(['paired', 'changed'].map((key) => ({ type: 'write', key, value: 0 })));
    await backup(log, storage);
    await fill(values, () => backup(log, storage));
    await backup(log, storage);
    await close();
    const restored = await openConsensus(site, 'restored');
    await restore(storage, restored.log);
    await restored.close();
  },
  async read(site) {
    const { backup, restore, storage } = await openBackup(site);
    const { log, values } = await openConsensus(site, 'again');
    await restore(storage, log);
    assert.equal((await values.read('paired')).value, 0);
    await check(values);
    await backup((await openConsensus(site, 'restored')).log, storage);
  },
};

/** Two logs were restored from one backup, which is pruned since. Only `earlierOrigins` says that the second belongs here too. */
const prunedOrigin: Store = {
  name: 'replica-pruned-origin',
  since: 5,
  async write(site) {
    const { backup, pruneBackups, restore, storage } = await openBackup(site);
    const lost = await openConsensus(site, 'lost');
    await fill(lost.values, () => lost.log.snapshot());
    await backup(lost.log, storage);
    const [first, second] = [await openConsensus(site, 'first'), await openConsensus(site, 'second')];
    for (const { log } of [first, second]) await restore(storage, log);
    await backup(first.log, storage, { full: true });
    await pruneBackups(storage, { keep: 1 });
    for (const one of [lost, first, second]) await one.close();
  },
  async read(site) {
    const { backup, listBackups, storage } = await openBackup(site);
    assert.equal((await listBackups(storage)).length, 1);
    await assert.rejects(backup((await openConsensus(site, 'lost')).log, storage), { code: 'WRONG_GROUP' });
    const { log, values } = await openConsensus(site, 'second');
    await check(values);
    await backup(log, storage);
  },
};

const table = {
  schema: 'public',
  name: 'product',
  columns: [
    { name: 'id', typeOid: 23, key: true },
    { name: 'name', typeOid: 25, key: false },
  ],
};
const batch = { committedAtMs: undefined, snapshot: true, first: true };

/** A complete copy of a table of PostgreSQL. */
const rowsInRedis: Store = {
  name: 'rows-in-redis',
  since: 2,
  async write(site) {
    const { redisTarget } = await import('@quorate/replication-adapters/redis');
    const changes = ['1', '2'].map((id) => ({
      kind: 'insert' as const,
      table,
      row: { id, name: `thé ${id}` },
    }));
    await redisTarget(await site.redis()).apply({ ...batch, changes, position: 100n });
  },
  async read(site) {
    const { redisTarget } = await import('@quorate/replication-adapters/redis');
    const redis = await site.redis();
    const target = redisTarget(redis);
    assert.equal(await target.hasCopy(), true);
    assert.equal(await redis.hget('product:2', 'name'), 'thé 2');
    // Only the set of the table's rows tells which keys to delete.
    await target.apply({
      ...batch,
      snapshot: false,
      first: false,
      changes: [{ kind: 'truncate', tables: [table] }],
      position: 200n,
    });
    assert.equal(await redis.exists('product:1', 'product:2'), 0);
  },
};

export const replicaStores: Store[] = [
  replica('primary', 'postgres'),
  replica('quorum', 'mysql'),
  replica('multi-primary', 'redis'),
  replica('causal', 'sqlite'),
  mergingValues,
  consensus,
  restoredLog,
  prunedOrigin,
  rowsInRedis,
];
