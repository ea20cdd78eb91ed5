// @tier slow
import { createRing } from '@quorate/hash-ring';
import { memoryStore } from '@quorate/replication-adapters';
import {
  backup,
  type BackupStorage,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { sleep } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { formatToken } from '../src/core/position.js';
import { copyOf } from './changing-disk.js';
import { asBackedUpByRelease4 } from './release-4.js';
import { memoryStorage } from './simulation/history-backups.js';
import { virtualGroup } from './virtual-group.js';

const keysOf = (count: number) => Array.from({ length: count }, (_, n) => `cart/${String(n)}`);

it('backs up and restores all keys of a ring through one node, and refuses one store', async () => {
  const placement = (ids: string[]) => createRing(ids.map((id) => ({ id })));
  const group = await virtualGroup({ mode: 'quorum', n: 3, placement }, ['a', 'b', 'c', 'd', 'e']);
  const { runtime, settled } = group;
  const [storage, keys, restored] = [memoryStorage(), keysOf(20), memoryStore()];
  await settled(Promise.all(keys.map((key) => group.at('a').write(key, 1))));
  await expect(backup(group.disk('a'), storage)).rejects.toMatchObject({ code: 'STORE_PARTIAL' });
  const first = await settled(backup(group.at('a'), storage, { runtime }));
  await group.write('a', 'cart/0', 2);
  group.isolate('e');
  expect(await settled(backup(group.at('b'), storage, { runtime }))).toMatchObject({
    series: first.series,
    scope: 'group',
  });
  group.isolate('d');
  await expect(settled(backup(group.at('b'), storage, { runtime }))).rejects.toMatchObject({
    code: 'NOT_CONFIRMED',
  });
  await group.stop(...group.members);
  for (const id of ['d', 'e']) group.isolate(id, 'restore');
  await restore(storage, restored);
  for (const id of group.members) await group.start(id, id === 'c' ? restored : memoryStore());
  const reads = keys.map((key) => group.at('b').read(key, { level: 'newest', timeoutMs: 60_000 }));
  expect((await settled(Promise.all(reads))).map(({ value }) => value)).toEqual(
    keys.map((_, n) => (n === 0 ? 2 : 1)),
  );
});

it.each(['primary', 'quorum', 'multi-primary', 'causal'])(
  'lets no stale store replace a backup: %s',
  async (mode) => {
    const [group, storage] = [await virtualGroup({ mode }), memoryStorage()];
    const { runtime, settled } = group;
    await group.write('a', 'old', 1);
    await runtime.advance(1_000);
    const late = mode === 'primary' && (await group.primary()) === 'c' ? 'b' : 'c';
    group.isolate(late);
    await group.write('a', 'new', 1);
    await runtime.advance(100);
    await backup(group.disk('a'), storage);
    await expect(backup(group.disk(late), storage)).rejects.toMatchObject({ code: 'STORE_BEHIND' });
    const cutOff = backup(group.at(late), storage, { runtime, timeoutMs: 2_000 });
    await expect(settled(cutOff)).rejects.toThrow(/NOT_CONFIRMED|NO_PRIMARY/);
    await pruneBackups(storage, { keep: 1 });
    expect((await verifyBackup(storage)).keys).toBe(2);
    await group.write('a', 'newest', 1);
    group.isolate(late, 'restore');
    await runtime.advance(20);
    await settled(backup(group.at(late), storage, { runtime }));
    expect((await verifyBackup(storage)).keys).toBe(3);
  },
);

it.each([
  ['overlap', 120_000],
  ['leave a write that arrives after its deadline', 500],
])('restores the latest of two backups that %s', async (_, timeoutMs) => {
  const [group, storage] = [await virtualGroup({ mode: 'primary' }, ['a']), memoryStorage()];
  const { runtime, settled } = group;
  await group.write('a', 'one', 1);
  await backup(group.disk('a'), storage, { runtime });
  await group.write('a', 'two', 1);
  const put: BackupStorage['put'] = async (name, bytes) => {
    if (name.endsWith('.chunk')) await sleep(runtime, 3_000);
    await storage.put(name, bytes);
  };
  const slow = backup(group.disk('a'), { ...storage, put }, { runtime, timeoutMs }).catch(String);
  await runtime.advance(100);
  await group.write('a', 'three', 1);
  await settled(Promise.all([slow, backup(group.disk('a'), storage, { runtime })]));
  await runtime.advance(3_000);
  expect((await verifyBackup(storage)).keys).toBe(3);
});

it('downloads no values for an increment after deletions were forgotten', async () => {
  const [group, storage] = [await virtualGroup({ mode: 'primary', keepEntries: 2 }, ['a']), memoryStorage()];
  for (const key of keysOf(20)) await group.write('a', key, 'x'.repeat(10_000));
  await backup(group.disk('a'), storage);
  await group.settled(group.at('a').delete('cart/0'));
  for (let n = 0; n < 10; n++) await group.write('a', 'other', n);
  await group.runtime.advance(1_000);
  expect(await group.disk('a').get('cart/0')).toBeUndefined();
  let downloaded = 0;
  const get: BackupStorage['get'] = async (name) => {
    const bytes = await storage.get(name);
    downloaded += bytes?.length ?? 0;
    return bytes;
  };
  await backup(group.disk('a'), { ...storage, get });
  expect(downloaded).toBeLessThan(10_000);
  expect((await verifyBackup(storage)).keys).toBe(20);
});

/** The values of a backup, as a group of one node that was restored from it has them. */
async function restoredValues(mode: string, storage: BackupStorage, to?: string) {
  const [group, store] = [await virtualGroup({ mode }, ['r']), memoryStore()];
  await restore(storage, store, to === undefined ? {} : { to });
  await group.start('r', store);
  await group.runtime.advance(2_000);
  const { items } = await group.settled(group.at('r').scan());
  return Object.fromEntries(items.map(({ key, value }) => [key, value]));
}

it('restores no deleted value of a key that was written again later', async () => {
  const [group, storage] = [await virtualGroup({ mode: 'primary', keepEntries: 4 }, ['a']), memoryStorage()];
  await group.write('a', 'cart', 'old');
  await backup(group.disk('a'), storage);
  await group.settled(group.at('a').delete('cart'));
  for (let n = 0; n < 20; n++) await group.write('a', 'other', n);
  await group.runtime.advance(1_000);
  expect(await group.disk('a').get('cart')).toBeUndefined();
  const { token } = await group.write('a', 'other', 'last');
  await group.write('a', 'cart', 'new');
  await backup(group.disk('a'), storage);
  expect(await restoredValues('primary', storage, token)).toEqual({ other: 'last' });
  expect(await restoredValues('primary', storage)).toEqual({ other: 'last', cart: 'new' });
});

it.each(
  ['quorum', 'multi-primary', 'causal'].flatMap((mode) =>
    ['has a deleted key', 'lacks a key'].map((flaw) => ({ mode, flaw })),
  ),
)('refuses a store that $flaw after deletions were forgotten: $mode', async ({ mode, flaw }) => {
  const options = mode === 'causal' ? { keepEntries: 1 } : { keepDeletionsMs: 1_000, antiEntropyMs: 200 };
  const [group, storage] = [await virtualGroup({ mode, ...options }), memoryStorage()];
  await group.write('a', 'kept', 0);
  await group.write('a', 'deleted', 1);
  await group.runtime.advance(1_000);
  const early = await copyOf(group.disk('c'));
  await group.settled(group.at('a').delete('deleted'));
  // A causal log forgets deletions when it is compacted, and that takes writes.
  for (let n = 0; n < 8; n++) {
    await group.write('a', 'filler', 0);
    await group.runtime.advance(500);
  }
  await group.settled(group.at('a').delete('filler'));
  await group.runtime.advance(3_000);
  const late = await copyOf(group.disk('c'));
  if (flaw === 'lacks a key') await group.write('a', 'new', 1);
  await group.settled(backup(group.at('a'), storage, { runtime: group.runtime }));
  await expect(backup(flaw === 'lacks a key' ? late : early, storage)).rejects.toMatchObject({
    code: 'STORE_BEHIND',
  });
  await group.runtime.advance(1_000);
  await backup(group.disk('c'), storage);
});

it('compares the newest entry of a key that was forgotten and written again', async () => {
  const group = await virtualGroup({ mode: 'quorum', keepDeletionsMs: 1_000, antiEntropyMs: 200 });
  const { runtime, settled } = group;
  const storage = memoryStorage();
  await group.write('a', 'cart', 1);
  await settled(backup(group.at('a'), storage, { runtime }));
  await settled(group.at('a').delete('cart'));
  await runtime.advance(3_000);
  await group.write('b', 'cart', 2);
  await runtime.advance(100);
  const early = await copyOf(group.disk('c'));
  await backup(early, storage);
  await group.write('b', 'cart', 3);
  await settled(backup(group.at('a'), storage, { runtime }));
  await expect(backup(early, storage)).rejects.toMatchObject({ code: 'STORE_BEHIND' });
});

it.each([
  { mode: 'quorum', id: 'a', isDated: true },
  { mode: 'quorum', id: 'a', isDated: false },
  { mode: 'causal', id: 'a', isDated: true },
  { mode: 'causal', id: 'b', isDated: true },
])('refuses a time before a store of a restored group began: %o', async ({ mode, id, isDated }) => {
  const [group, storage, restored] = [await virtualGroup({ mode }), memoryStorage(), memoryStore()];
  const { runtime, settled } = group;
  await group.write('a', 'cart', 1);
  await settled(backup(group.at('a'), storage, { runtime }));
  await group.write('a', 'cart', 2);
  await runtime.advance(100);
  const to = new Date(runtime.now());
  await runtime.advance(100);
  await group.stop(...group.members);
  // Release 4 wrote 0 as the time of a restore.
  await restore(storage, restored, { runtime: isDated ? runtime : { ...runtime, now: () => 0 } });
  for (const one of group.members) await group.start(one, one === 'a' ? restored : memoryStore());
  await runtime.advance(5_000);
  const { at, series } = await settled(backup(group.disk(id), storage, { runtime }));
  await expect(restore(storage, memoryStore(), { to })).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
  expect(await restore(storage, memoryStore(), { to: at })).toMatchObject({ series });
});

it('restores a time before a restart at which the node took a new name', async () => {
  const [group, storage] = [await virtualGroup({ mode: 'multi-primary' }), memoryStorage()];
  const { runtime, settled } = group;
  await group.write('a', 'cart', 1);
  await runtime.advance(1_000);
  const [to, name] = [new Date(runtime.now() - 100), await group.disk('a').get('')];
  await group.stop('a', 'c');
  await group.start('a');
  await runtime.advance(5_000);
  await group.write('a', 'later', 1);
  expect(await group.disk('a').get('')).not.toEqual(name);
  await settled(backup(group.disk('a'), storage, { runtime }));
  const restored = memoryStore();
  await restore(storage, restored, { to });
  expect([(await restored.get('cart'))?.key, await restored.get('later')]).toEqual(['cart', undefined]);
});

it.each(['primary', 'quorum', 'multi-primary', 'causal'])(
  'accepts a group that was restored from a backup that is pruned since, unless it was replaced: %s',
  async (mode) => {
    const [group, storage] = [await virtualGroup({ mode }, ['a']), memoryStorage()];
    const { runtime, settled } = group;
    await group.write('a', 'cart', 1);
    await settled(backup(group.at('a'), storage, { runtime }));
    const stores = [memoryStore(), memoryStore(), memoryStore()] as const;
    for (const store of stores) await restore(storage, store, { runtime });
    for (const [n, store] of stores.entries()) {
      await group.stop('a');
      await group.start('a', store);
      await runtime.advance(2_000);
      await group.write('a', 'cart', n);
      await settled(backup(group.at('a'), storage, { runtime, full: true }));
      await pruneBackups(storage, { keep: 1 });
    }
    await expect(backup(stores[0], storage)).rejects.toMatchObject({ code: 'WRONG_GROUP' });
    expect(await restoredValues(mode, storage)).toEqual({ cart: 2 });
  },
);

it.each(['quorum', 'multi-primary', 'causal'])(
  'refuses the position of a pruned backup, although another store has passed it: %s',
  async (mode) => {
    const [group, storage] = [await virtualGroup({ mode }), memoryStorage()];
    await group.write('a', 'early', 1);
    await group.runtime.advance(1_000);
    const { position: to } = await backup(group.disk('a'), storage);
    await group.write('b', 'late', 1);
    await group.runtime.advance(100);
    await backup(group.disk('b'), storage, { full: true });
    expect(await restoredValues(mode, storage, to)).toEqual({ early: 1 });
    await pruneBackups(storage, { keep: 1 });
    await expect(restore(storage, memoryStore(), { to })).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
  },
);

describe.each(['quorum', 'multi-primary', 'causal'])('a position at which no backup ends: %s', (mode) => {
  async function groupWithWrites() {
    const [group, storage] = [await virtualGroup({ mode }), memoryStorage()];
    // Until the members have met, a write may take longer to reach them than these tests wait.
    await group.runtime.advance(1_000);
    /** Resolves with the position that `quorate replica status` then shows for a store. */
    const write = async (key: string): Promise<string> => {
      await group.write('a', key, 1);
      await group.runtime.advance(100);
      const { last } = await group.disk('a').load();
      return formatToken(last ?? { epoch: 0, seq: 0 });
    };
    return { group, storage, write };
  }

  it.each([false, true])('is restored between two backups of one store (by release 4: %s)', async (isOld) => {
    const { group, storage, write } = await groupWithWrites();
    await write('first');
    await backup(group.disk('a'), storage);
    const to = await write('second');
    await write('third');
    for (const full of [false, true]) await backup(group.disk('a'), storage, { full });
    if (isOld) await asBackedUpByRelease4(storage);
    expect(await restoredValues(mode, storage, to)).toEqual({ first: 1, second: 1 });
  });

  it('is refused if two stores have passed it', async () => {
    const { group, storage, write } = await groupWithWrites();
    await write('first');
    await backup(group.disk('a'), storage);
    const to = await write('second');
    await write('third');
    for (const id of ['a', 'b']) await backup(group.disk(id), storage);
    await expect(restore(storage, memoryStore(), { to })).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
  });

  it('is refused if a pruned backup of another store may have ended there', async () => {
    const { group, storage, write } = await groupWithWrites();
    await write('first');
    const early = await copyOf(group.disk('a'));
    await write('second');
    const { position: to } = await backup(group.disk('b'), storage);
    await backup(early, storage, { force: true });
    await write('third');
    await backup(group.disk('a'), storage);
    await pruneBackups(storage, { keep: 1 });
    expect(await listBackups(storage)).toHaveLength(2);
    await expect(restore(storage, memoryStore(), { to })).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
  });
});
