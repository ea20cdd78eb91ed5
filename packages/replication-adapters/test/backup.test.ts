// @tier slow
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  memoryStore,
  type PrimaryReplicated,
  type ReplicaStore,
  replicate,
} from '@quorate/replication-adapters';
import {
  backup,
  type BackupStorage,
  folderStorage,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { sleep, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { chain, START } from '../src/core/position.js';

let folder = '';
let storage: BackupStorage;
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'quorate-backup-'));
  storage = folderStorage(folder);
});
afterEach(() => rm(folder, { recursive: true, force: true }));

/** A group of one node over a store, as after a restore. */
const alone = (store: ReplicaStore): Promise<PrimaryReplicated<number>> =>
  replicate<number>({
    mode: 'primary',
    members: ['a'],
    store,
    transport: createTransport(createMemoryNetwork().link('a')),
    heartbeatMs: 1,
    suspectMs: 2,
    keepEntries: 5,
  });
const valueIn = async (store: ReplicaStore, key: string): Promise<string | undefined> => {
  const value = (await store.get(key))?.value;
  return value && Buffer.from(value).toString();
};
async function files(): Promise<string[]> {
  const names = await readdir(folder, { recursive: true });
  return names.filter((name) => /\.(chunk|point)$/.test(name)).map((name) => join(folder, name));
}

it('has everything that was acknowledged before it began, while writes go on and old entries are removed', async () => {
  const live = memoryStore();
  const node = await alone(live);
  let [acknowledged, writing] = [0, true];
  const clients = [0, 1, 2].map(async (client) => {
    for (let n = 1; writing; n++) {
      await node.write(`key ${String(client)} ${String(n % 7)}`, n);
      if (client === 0) {
        await node.write('last', n);
        acknowledged = n;
      }
      // Writes in memory alone would leave timers and files no turn.
      await sleep(systemRuntime, 0);
    }
  });
  for (let round = 0; round < 5; round++) {
    const enough = acknowledged + 30;
    while (acknowledged < enough) await sleep(systemRuntime, 1);
    const before = acknowledged;
    await backup(live, storage);
    const copy = memoryStore();
    await restore(storage, copy);
    expect(Number(await valueIn(copy, 'last'))).toBeGreaterThanOrEqual(before);
    expect((await verifyBackup(storage, live)).keys).toBe(22);
  }
  writing = false;
  await Promise.all(clients);
  await node.close();

  // Everything is destroyed. A new group goes on with what the backup has.
  const again = memoryStore();
  await restore(storage, again);
  const restored = await alone(again);
  const { value = 0, version } = await restored.read('last', { level: 'newest' });
  await restored.write('last', value + 1, { ifVersion: version });
  expect((await restored.read('last')).value).toBe(value + 1);
  await restored.close();
  expect(await listBackups(storage)).toHaveLength(5);
});

it('restores any place and any time that it still has exactly', async () => {
  const live = memoryStore();
  const node = await alone(live);
  const written: { token: string; at: Date }[] = [];
  for (let n = 0; n < 6; n++) {
    const { token } = await node.write('x', n);
    written.push({ token, at: new Date(systemRuntime.now()) });
    await sleep(systemRuntime, 3);
    if (n === 2) await backup(live, storage);
  }
  await node.close();
  await backup(live, storage);
  for (const [n, { token, at }] of written.entries()) {
    for (const to of [token, at]) {
      const copy = memoryStore();
      await restore(storage, copy, { to });
      expect(await valueIn(copy, 'x'), String(to)).toBe(String(n));
    }
  }
  await expect(restore(storage, memoryStore(), { to: '1.999' })).rejects.toMatchObject({
    code: 'BACKUP_MISSING',
  });
  await expect(restore(storage, live)).rejects.toMatchObject({ code: 'STORE_NOT_EMPTY' });
  await expect(restore(folderStorage(join(folder, 'none')), memoryStore())).rejects.toThrow(
    'no finished backup',
  );
});

it('restores a write that came while a backup was storing its files, if the next one has it', async () => {
  const live = memoryStore();
  const node = await alone(live);
  await node.write('x', 1);
  const put: BackupStorage['put'] = async (name, bytes) => {
    if (name.endsWith('.chunk')) await node.write('x', 2);
    await storage.put(name, bytes);
  };
  const { at } = await backup(live, { ...storage, put });
  await node.close();
  await backup(live, storage);
  const copy = memoryStore();
  await restore(storage, copy, { to: at });
  expect(await valueIn(copy, 'x')).toBe('2');
});

it('finds one flipped bit in any file, and then restores nothing', async () => {
  const live = memoryStore();
  const node = await alone(live);
  await node.write('x', 1);
  await backup(live, storage);
  await node.write('x', 2);
  await backup(live, storage);
  await node.close();
  const [last] = (await files())
    .filter((name) => name.endsWith('.point'))
    .sort()
    .reverse();
  for (const file of await files()) {
    if (file.endsWith('.point') && file !== last) continue;
    const right = await readFile(file);
    for (let at = 0; at < right.length; at += 7) {
      const wrong = Buffer.from(right);
      wrong[at] = (wrong[at] ?? 0) ^ (1 << (at % 8));
      await writeFile(file, wrong);
      await expect(verifyBackup(storage), `byte ${String(at)}`).rejects.toMatchObject({
        code: 'BACKUP_CORRUPT',
      });
    }
    await rm(file);
    const empty = memoryStore();
    if (file.endsWith('.chunk')) {
      await expect(restore(storage, empty)).rejects.toMatchObject({ code: 'BACKUP_CORRUPT' });
      expect((await empty.load()).last).toBeUndefined();
    }
    await writeFile(file, right);
  }
  expect((await verifyBackup(storage, live)).keys).toBe(1);
});

it('continues after an interruption, begins again after a fail-over, and forgets old full backups', async () => {
  const live = memoryStore();
  const node = await alone(live);
  // Two files of 4 MiB each.
  for (let n = 0; n < 5; n++) await node.write(`key ${String(n)}`, 'x'.repeat(400_000) as unknown as number);
  const stop = new AbortController();
  const sizes: number[] = [];
  const interrupted = backup(live, storage, {
    signal: stop.signal,
    onProgress: ({ bytes }) => {
      sizes.push(bytes);
      stop.abort();
    },
  });
  await interrupted.catch(() => undefined);
  await node.write('x', 1);
  const first = await backup(live, storage, { onProgress: ({ bytes }) => sizes.push(bytes) });
  expect(Math.max(...sizes.slice(1))).toBeLessThan(1_000);
  await node.close();

  const { last, epoch, notes } = await live.load();
  await live.truncate({ epoch, notes }, last?.seq ?? 0, (last?.seq ?? 0) - 1);
  await expect(backup(live, storage)).rejects.toMatchObject({ code: 'STORE_BEHIND' });
  const second = await backup(live, storage, { force: true });
  expect(second.series).not.toBe(first.series);
  await backup(live, storage, { full: true });
  await pruneBackups(storage, { keep: 1 });
  expect(await listBackups(storage)).toHaveLength(1);
  await verifyBackup(storage, live);
});

it('begins again if a fail-over takes back entries while it runs', async () => {
  const live = memoryStore();
  const add = async (epoch: number, key: string, bytes: number): Promise<void> => {
    const { last = START } = await live.load();
    const entry = chain(last, { epoch, atMs: 0, key, value: new Uint8Array(bytes) });
    await live.append({ epoch, notes: '' }, last.seq, [entry]);
  };
  await add(1, 'fills a file', 5_000_000);
  await add(1, 'next', 1);
  const failingOver: BackupStorage = {
    ...storage,
    async put(name, bytes) {
      await storage.put(name, bytes);
      if ((await live.load()).epoch === 2) return;
      await live.truncate({ epoch: 2, notes: '' }, 2, 0);
      for (const key of ['one', 'two']) await add(2, key, 1);
    },
  };
  await backup(live, failingOver, { runtime: createVirtualRuntime() });
  const copy = memoryStore();
  await restore(storage, copy);
  expect((await copy.read(0, Infinity)).map(({ key }) => key)).toEqual(['one', 'two']);
});

it('keeps a deletion that the store forgot before the next backup', async () => {
  const live = memoryStore();
  const node = await alone(live);
  await node.write('x', 1);
  await node.write('x', 2);
  await node.write('back', 1);
  await backup(live, storage);
  await node.delete('x');
  await node.delete('back');
  const forget = async (): Promise<void> => {
    for (let n = 0; (await live.get('x')) !== undefined || n < 20; n++) {
      await node.write('y', n);
      await sleep(systemRuntime, 1);
    }
  };
  await forget();
  await node.write('back', 2);
  // The second adds nothing about the deletions, and the third after others were forgotten.
  for (let round = 0; round < 3; round++) {
    if (round === 2) await forget();
    await backup(live, storage);
    const copy = memoryStore();
    await restore(storage, copy);
    expect([await valueIn(copy, 'x'), await valueIn(copy, 'back')]).toEqual([undefined, '2']);
  }
  await node.close();
  expect(new Set((await listBackups(storage)).map(({ series }) => series)).size).toBe(1);
});

it('continues a restore that was interrupted, unless another place is wanted', async () => {
  const live = memoryStore();
  const node = await alone(live);
  for (let n = 0; n < 4; n++) {
    await node.write(`key ${String(n)}`, n);
    await backup(live, storage);
  }
  await node.close();
  const whole = memoryStore();
  await restore(storage, whole);
  const content = async (store: ReplicaStore): Promise<unknown> =>
    (await store.read(0, Infinity)).filter(({ value }) => value?.length !== 9);

  const [first] = await listBackups(storage);
  for (const place of [{}, { to: first?.position ?? '' }]) {
    const copy = memoryStore();
    const reached: number[] = [];
    // Each call is cut off after one file.
    for (let calls = 1; calls <= 3; calls++) {
      const stop = new AbortController();
      const onProgress = ({ seq }: { readonly seq: number }): void => {
        reached.push(seq);
        stop.abort(new Error('cut off'));
      };
      await expect(restore(storage, copy, { signal: stop.signal, onProgress })).rejects.toThrow('cut off');
      await expect(alone(copy)).rejects.toMatchObject({ code: 'RESTORE_UNFINISHED' });
      await expect(backup(copy, storage)).rejects.toMatchObject({ code: 'RESTORE_UNFINISHED' });
    }
    expect(reached).toEqual([...new Set(reached)].sort((a, b) => a - b));
    expect(reached).toHaveLength(3);
    const expected = memoryStore();
    await restore(storage, expected, place);
    await restore(storage, copy, place);
    expect(await content(copy)).toEqual(await content(expected));
    const restored = await alone(copy);
    expect((await restored.read('key 0', { level: 'newest' })).value).toBe(0);
    expect((await restored.read('key 3')).value).toBe('to' in place ? undefined : 3);
    await restored.close();
  }
});

it.each(['quorum', 'causal'] as const)('lets a node of the mode %s go on under a new name', async (mode) => {
  const start = (store: ReplicaStore) =>
    replicate<number>({
      mode,
      members: ['a'],
      store,
      transport: createTransport(createMemoryNetwork().link('a')),
    } as {
      mode: 'causal';
      members: string[];
      store: ReplicaStore;
      transport: ReturnType<typeof createTransport>;
    });
  const live = memoryStore();
  const node = await start(live);
  await node.write('x', 1);
  await node.write('y', 1);
  await backup(live, storage);
  await node.close();
  const copy = memoryStore();
  await restore(storage, copy);
  const restored = await start(copy);
  expect((await restored.read('x')).value).toBe(1);
  await restored.write('x', 2);
  expect((await restored.read('x')).value).toBe(2);
  expect((await copy.get(''))?.value).not.toEqual((await live.get(''))?.value);
  await restored.close();
});
