// @tier slow
import { memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import {
  backup,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { describe, expect, it } from 'vitest';
import { notesOf } from '../src/log/notes.js';
import { copyOf } from './changing-disk.js';
import { memoryStorage } from './simulation/history-backups.js';
import { virtualGroup } from './virtual-group.js';

const MODES = {
  primary: { mode: 'primary', keepEntries: 2, heartbeatMs: 500 },
  quorum: { mode: 'quorum', antiEntropyMs: 500, keepDeletionsMs: 1_000 },
  'multi-primary': { mode: 'multi-primary', antiEntropyMs: 500, keepDeletionsMs: 1_000 },
  causal: { mode: 'causal', keepEntries: 2 },
};
type Group = Awaited<ReturnType<typeof virtualGroup>>;
const all = (value: unknown) => [value, value, value];
const originOf = async (store: ReplicaStore) => notesOf(await store.load()).lineage?.origin?.id;

/** Writes until old entries and deletions are gone. */
async function churn({ write, runtime }: Group): Promise<void> {
  for (let n = 0; n < 16; n++) await write('a', 'busy', n).then(() => runtime.advance(250));
}

/** A store as a release without lineages leaves it. */
async function withoutLineage(store: ReplicaStore): Promise<ReplicaStore> {
  const [copy, head] = [await copyOf(store), await store.load()];
  const notes = JSON.stringify({ ...notesOf(head), lineage: undefined, stamp: undefined });
  await copy.append({ epoch: head.epoch, notes }, head.last?.seq ?? 0, []);
  return copy;
}

describe.each(Object.entries(MODES))('a group of the mode %s', (mode, options) => {
  async function filled(owner = 'production'): Promise<Group> {
    const group = await virtualGroup(options);
    await group.write('a', 'owner', owner);
    await group.runtime.advance(1_500);
    return group;
  }

  it.each(['at the start', 'while it runs', 'of an earlier release'])(
    'refuses a foreign store %s, until it is emptied',
    async (when) => {
      const [group, staging] = [await filled(), await virtualGroup(options)];
      for (let n = 0; mode === 'primary' && n < 3; n++)
        await staging.settled(staging.at(await staging.primary()).stepDown());
      await staging.write('c', 'owner', 'staging');
      await churn(staging);
      const foreign = await (when === 'of an earlier release' ? withoutLineage : copyOf)(staging.disk('c'));
      const before = await foreign.load();
      if (when === 'while it runs') group.disk('c').content = foreign;
      else await group.start('c', foreign);
      expect(await group.read('c', 'owner')).toMatch(/^STORE_/);
      await group.runtime.advance(5_000);
      await group.write('a', 'later', 1);
      expect(await group.readAll('owner')).toEqual(['production', 'production', 'STORE_DIVERGED']);
      // Where each node acknowledges writes alone, a node is degraded once it knows that a member is missing.
      const isAlone = mode === 'multi-primary' || mode === 'causal';
      const others = isAlone && when !== 'while it runs' ? 'degraded' : 'working';
      expect(group.members.map((id) => group.at(id).health().status)).toEqual([others, others, 'stalled']);
      expect(await foreign.load()).toEqual(before);

      group.disk('c').content = memoryStore();
      await group.runtime.advance(5_000);
      expect([await group.readAll('owner'), await group.readAll('later')]).toEqual([
        all('production'),
        all(1),
      ]);
      expect(group.at('c').health().status).toBe('working');
    },
  );

  it('refills a store that is emptied under an idle node, and says so', async () => {
    const group = await filled();
    const id = mode === 'primary' ? await group.primary() : 'a';
    group.disk(id).content = memoryStore();
    await group.runtime.advance(8_000);
    expect(await group.disk(id).get('owner')).toBeDefined();
    expect(await group.readAll('owner')).toEqual(all('production'));
    expect(group.errors).toEqual([`${id}: STORE_CHANGED`]);
  });

  it('keeps the writes of a node that restarts from an earlier copy, even while it is cut off', async () => {
    const group = await filled();
    const snapshot = await copyOf(group.disk('a'));
    for (const key of ['x', 'x', 'y']) await group.write('a', key, 'tuesday');
    await group.runtime.advance(1_500);
    const isAlone = mode === 'multi-primary' || mode === 'causal';
    if (isAlone) group.isolate('a');
    await group.start('a', snapshot);
    await group.write('a', 'x', 'wednesday');
    group.isolate('a', 'restore');
    await group.runtime.advance(4_000);
    expect([await group.readAll('x'), await group.readAll('y')]).toEqual([all('wednesday'), all('tuesday')]);
    expect(group.errors).toEqual(['a: STORE_CHANGED']);
  });

  it.each(['a backup', 'a snapshot'])('lets no deleted key come back from %s of one node', async (source) => {
    const group = await filled();
    let old = await copyOf(group.disk('c'));
    if (source === 'a backup') {
      const storage = memoryStorage();
      await backup(old, storage);
      await restore(storage, (old = memoryStore()));
    }
    await group.settled(group.at('a').delete('owner'));
    await churn(group);
    expect((await group.disk('a').get('owner'))?.value).toBeUndefined();
    await group.start('c', old);
    await group.runtime.advance(4_000);
    // With a primary, an earlier copy of the log is simply continued.
    const own = mode === 'primary' && source === 'a snapshot' ? undefined : 'STORE_DIVERGED';
    expect(await group.readAll('owner')).toEqual([undefined, undefined, own]);
  });

  it('starts anew from a backup and empty stores, and goes on with the same storage', async () => {
    const [group, storage, restored] = [await filled(), memoryStorage(), memoryStore()];
    await backup(group.disk('b'), storage);
    const { token } = await group.write('a', 'owner', 'lost');
    const origin = await originOf(group.disk('a'));
    await group.stop('a', 'b', 'c');
    await restore(storage, restored);
    for (const id of group.members) await group.start(id, id === 'b' ? restored : memoryStore());
    for (let n = 0; n < 3; n++) await group.write('a', 'new', n);
    await group.runtime.advance(3_000);
    expect(await group.readAll('owner')).toEqual(all('production'));
    expect(await originOf(group.disk('c'))).not.toBe(origin);
    if (mode === 'primary')
      expect(await group.read('a', 'owner', { level: { atLeast: token } })).toBe('TOKEN_LOST');
    await backup(group.disk('c'), storage);
    expect((await verifyBackup(storage, group.disk('c'))).keys).toBe(2);
  });

  it('gives the stores of an earlier release one origin, once all members have met', async () => {
    const group = await filled();
    await group.stop('a', 'b', 'c');
    const stores = await Promise.all(group.members.map((id) => withoutLineage(group.disk(id))));
    await group.start('a', stores[0]);
    await group.start('b', stores[1]);
    await group.write('a', 'later', 1);
    expect(await originOf(group.disk('a'))).toBeUndefined();
    await group.start('c', stores[2]);
    await group.runtime.advance(4_000);
    expect(await Promise.all(stores.map(originOf))).toEqual(
      all((await originOf(group.disk('a'))) ?? 'an origin'),
    );
    expect([await group.readAll('owner'), await group.readAll('later')]).toEqual([all('production'), all(1)]);
    expect(group.errors).toEqual([]);
  });

  it('backs up no store that is empty, half filled or foreign, and begins a new series on a new disk', async () => {
    const [group, storage] = [await filled(), memoryStorage()];
    await storage.put('README.txt', Buffer.from('backups of the shop'));
    const first = await backup(group.disk('c'), storage);
    await expect(backup((await filled('staging')).disk('c'), storage)).rejects.toMatchObject({
      code: 'WRONG_GROUP',
    });
    await group.start('c', memoryStore());
    let refusals = 0;
    // eslint-disable-next-line @typescript-eslint/no-confusing-void-expression -- the pause follows every pass
    for (; (await group.disk('c').get('owner')) === undefined; await group.runtime.advance(1 + refusals++))
      await expect(backup(group.disk('c'), storage)).rejects.toMatchObject({ code: 'STORE_INCOMPLETE' });
    expect(refusals).toBeGreaterThan(1);
    await churn(group);
    const second = await backup(group.disk('c'), storage);
    // With a primary, the new disk has the same log.
    expect(second.series === first.series).toBe(mode === 'primary');
    await pruneBackups(storage, { keep: 1 });
    expect((await verifyBackup(storage, group.disk('c'))).keys).toBe(2);
    expect((await listBackups(storage)).at(-1)).toEqual(second);
    expect(await storage.get('README.txt')).toBeDefined();
  });

  it('refuses to go on with its only store once that has lost writes', async () => {
    const group = await virtualGroup(options, ['a']);
    await group.write('a', 'x', 1);
    group.disk('a').content = memoryStore();
    await group.runtime.advance(3_000);
    expect(await group.read('a', 'x')).toBe('STORE_DIVERGED');
  });
});

it('a primary that was set back while it ran has no vote, so a replica that lagged does not take over', async () => {
  const group = await virtualGroup(MODES.primary);
  const primary = await group.primary();
  const [witness = '', away = ''] = group.members.filter((id) => id !== primary);
  await group.write(primary, 'order', 'open');
  await group.runtime.advance(100);
  const snapshot = await copyOf(group.disk(primary));
  group.isolate(away);
  await group.write(primary, 'order', 'paid');
  group.disk(primary).content = snapshot;
  group.isolate(away, 'restore');
  group.isolate(witness);
  expect(await group.read(away, 'order', { level: 'newest', timeoutMs: 20_000 })).toMatch(/^NO/);
  group.isolate(witness, 'restore');
  expect(await group.read(away, 'order', { level: 'newest', timeoutMs: 20_000 })).toBe('paid');
});

it('a group with a primary goes on with the longest log if all its stores are set back', async () => {
  const group = await virtualGroup(MODES.primary);
  await group.write('a', 'x', 1);
  await group.runtime.advance(100);
  const snapshots = await Promise.all(group.members.map((id) => copyOf(group.disk(id))));
  const { token } = await group.write('a', 'x', 2);
  await group.runtime.advance(100);
  group.members.forEach((id, at) => (group.disk(id).content = snapshots[at] ?? memoryStore()));
  await group.runtime.advance(10_000);
  expect(await group.readAll('x')).toEqual(all(1));
  expect(await group.read('a', 'x', { level: { atLeast: token } })).toBe('TOKEN_LOST');
  expect(group.errors.sort()).toEqual(group.members.map((id) => `${id}: STORE_CHANGED`));
});

it('a store that is being refilled does not count in a quorum', async () => {
  const group = await virtualGroup({ mode: 'quorum' });
  group.isolate('c');
  await group.write('a', 'order', 'paid');
  group.isolate('c', 'restore');
  group.isolate('a');
  await group.start('b', memoryStore());
  await group.runtime.advance(3_000);
  expect(await group.read('c', 'order', { level: 'newest' })).toBe('NOT_CONFIRMED');
  group.isolate('a', 'restore');
  await group.runtime.advance(3_000);
  group.isolate('a');
  expect(await group.read('c', 'order', { level: 'newest' })).toBe('paid');
});

it('a causal node on an earlier copy serves no deleted key, even if the member that it reaches lags', async () => {
  const group = await virtualGroup({ mode: 'causal' });
  await group.write('a', 'album', 'public');
  await group.runtime.advance(100);
  const snapshot = await copyOf(group.disk('a'));
  await group.stop('c');
  await group.settled(group.at('a').delete('album'));
  await group.runtime.advance(100);
  await group.stop('a');
  // The one member that has the deletion greets the node, and cannot read its log.
  const { read } = group.disk('b');
  group.disk('b').read = () => Promise.reject(new Error('the disk cannot be read'));
  await group.start('c');
  await group.start('a', snapshot);
  expect(await group.read('a', 'album')).toBe('NOT_CAUGHT_UP');
  expect(group.at('a').health().status).toBe('stalled');
  group.disk('b').read = read;
  expect(await group.read('a', 'album')).toBeUndefined();
});

it('a causal node that is refilled does not wait for a member that is away', async () => {
  const group = await virtualGroup({ mode: 'causal' });
  const { token } = await group.write('a', 'x', 1);
  await group.read('b', 'x', { level: { atLeast: token } });
  await group.stop('c');
  group.disk('a').content = memoryStore();
  await group.runtime.advance(2_000);
  expect(await group.read('a', 'x')).toBe(1);
});

it('a causal node keeps its name over restarts that all members see, so tokens do not grow', async () => {
  const group = await virtualGroup({ mode: 'causal' });
  const { token } = await group.write('a', 'x', 0);
  for (let n = 1; n <= 5; n++) {
    await group.start('a');
    expect((await group.write('a', 'x', n)).token).toHaveLength(token.length);
  }
});

it('the token of a write without a primary is no place in a backup', async () => {
  const [group, storage] = [await virtualGroup({ mode: 'multi-primary' }, ['a']), memoryStorage()];
  const { token } = await group.write('a', 'x', 1);
  const { position } = await backup(group.disk('a'), storage);
  await expect(restore(storage, memoryStore(), { to: token })).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  await restore(storage, memoryStore(), { to: position });
});
