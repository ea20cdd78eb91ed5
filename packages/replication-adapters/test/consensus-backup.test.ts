// @tier slow
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { memoryStore, replicate } from '@quorate/replication-adapters';
import {
  backup,
  type BackupStorage,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { describe, expect, it } from 'vitest';
import { asBackedUpByRelease4, withoutRecordOfRestore } from './release-4.js';

let runtime = createVirtualRuntime();
const files = new Map<string, Uint8Array>();
const storage: BackupStorage = {
  async put(name, bytes) {
    await sleep(runtime, 10);
    files.set(name, bytes);
  },
  get: (name) => Promise.resolve(files.get(name)),
  list: () => Promise.resolve([...files.keys()]),
  delete: (name) => Promise.resolve(void files.delete(name)),
};

const inVirtualTime = (story: () => Promise<void>) => async (): Promise<void> => {
  runtime = createVirtualRuntime();
  files.clear();
  let done = false;
  await Promise.all([story().finally(() => (done = true)), runtime.runUntil(() => done, 600_000)]);
};

/** Starts a new group. `node` writes through one member, and `log` is that of another. */
async function group(options: { readonly originInTokens?: boolean } = {}) {
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const membership = { voters: ['a', 'b', 'c'], learners: [] };
  const start = async (id: string) => {
    const transport = createTransport(network.link(id), { runtime });
    const log = await startNode({
      core: (recovered, seed) => createRaft({ id, membership, recovered, seed }),
      codec: raftCodec({ group: 'kv' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: new KvMachine(),
    });
    await transport.start();
    return log;
  };
  const [log, other] = await Promise.all([start('a'), start('b'), start('c')]);
  const node = await replicate<number>({ mode: 'consensus', log: other, ...options });
  const values = (...keys: string[]) =>
    Promise.all(keys.map(async (key) => (await node.read(key, { level: 'newest' })).value));
  return { log, node, values };
}

it(
  'backs up one moment of a log while writes go on',
  inVirtualTime(async () => {
    const { log, node } = await group();
    const load = { acknowledged: 0, going: true };
    const writer = (async () => {
      for (let n = 1; load.going; load.acknowledged = n++)
        for (const key of ['x', 'y']) await node.write(key, n);
    })();
    while (load.acknowledged < 5) await sleep(runtime, 1);
    const before = load.acknowledged;
    await backup(log, storage);
    expect((await verifyBackup(storage, log)).keys).toBe(2);
    load.going = false;
    await writer;
    const next = await group();
    await restore(storage, next.log);
    const [x = 0, y = 0] = await next.values('x', 'y');
    expect(y).toBeGreaterThanOrEqual(before);
    expect([y, y + 1]).toContain(x);
  }),
);

it(
  'adds changes and deletions to a backup, and restores each backup',
  inVirtualTime(async () => {
    const { log, node } = await group();
    const keys = ['same', 'changed', 'deleted', 'forgotten'];
    for (const key of keys) await node.write(key, 1);
    const first = await backup(log, storage);
    await node.write('changed', 2);
    await node.delete('deleted');
    // Leaves no marker, like a deletion of an hour ago.
    await createKvClient(log).delete('forgotten');
    const second = await backup(log, storage);
    expect(second.series).toBe(first.series);
    expect([...files.values()].filter((bytes) => Buffer.from(bytes).includes('same'))).toHaveLength(1);
    for (const [{ position }, expected] of [
      [first, [1, 1, 1, 1]],
      [second, [1, 2, undefined, undefined]],
    ] as const) {
      const next = await group();
      await restore(storage, next.log, { to: position });
      expect(await next.values(...keys)).toEqual(expected);
    }
  }),
);

it.each([true, false])(
  'refuses another log, unless it was restored from these backups (originInTokens: %s)',
  (originInTokens) =>
    inVirtualTime(async () => {
      const [old, wiped, restored] = [
        await group({ originInTokens }),
        await group({ originInTokens }),
        await group({ originInTokens }),
      ];
      await old.node.write('x', 1);
      const first = await backup(old.node, storage);
      await wiped.node.write('x', 1);
      for (const source of [wiped.node, wiped.log])
        await expect(backup(source, storage, { full: true })).rejects.toMatchObject({ code: 'WRONG_GROUP' });
      await restore(storage, restored.log);
      expect((await backup(restored.node, storage)).series).not.toBe(first.series);
    })(),
);

describe.each([true, false])('with backups of release 4 (originInTokens: %s)', (originInTokens) => {
  const STOCK = { apples: 12, pears: 3, plums: 7 };

  async function writeAll({ node }: Awaited<ReturnType<typeof group>>, values: object): Promise<void> {
    for (const [key, value] of Object.entries(values))
      await (value === undefined ? node.delete(key) : node.write(key, value as number));
  }

  /** Two backups of a log that is longer than its data. Returns the position of the first. */
  async function lostGroup(): Promise<string> {
    const lost = await group({ originInTokens });
    for (let round = 0; round < 10; round++) await writeAll(lost, STOCK);
    const { position } = await backup(lost.node, storage);
    await writeAll(lost, { figs: 1 });
    await backup(lost.node, storage);
    await asBackedUpByRelease4(storage, ...(originInTokens ? [] : ['origin']));
    return position;
  }

  it.each([
    ['nothing', {}],
    ['a new key', { limes: 1 }],
    ['changes of all keys but one', { apples: 1, pears: undefined, figs: 2 }],
    ...(originInTokens ? [['changes of all keys', { apples: 1, pears: 1, plums: 1, figs: 2 }] as const] : []),
  ] as const)('backs up a log that release 4 restored, after it took %s', (_, changes) =>
    inVirtualTime(async () => {
      const first = await lostGroup();
      const before = new Map(files);
      for (const [options, figs] of [
        [{}, 1],
        [{ to: first }, undefined],
      ] as const) {
        const [restored, check] = [await group({ originInTokens }), await group()];
        await restore(storage, withoutRecordOfRestore(restored.log), options);
        await writeAll(restored, changes);
        await backup(restored.node, storage);
        await restore(storage, check.log);
        const expected = { ...STOCK, figs, limes: undefined, ...changes };
        expect(await check.values(...Object.keys(expected))).toEqual(Object.values(expected));
        for (const name of files.keys()) if (!before.has(name)) files.delete(name);
      }
    })(),
  );

  it(
    'backs up a log that had its origin before release 4 restored it, and remembers that',
    inVirtualTime(async () => {
      await lostGroup();
      const [restored, before] = [await group({ originInTokens }), new Map(files)];
      await expect(backup(restored.node, storage)).rejects.toMatchObject({ code: 'STORE_BEHIND' });
      await restore(storage, withoutRecordOfRestore(restored.log));
      await backup(restored.node, storage);
      for (const name of files.keys()) if (!before.has(name)) files.delete(name);
      await writeAll(restored, { apples: 1 });
      await backup(restored.node, storage);
      expect((await verifyBackup(storage, restored.node)).keys).toBe(4);
    }),
  );

  it.each([
    ['other keys', { heartbeat: 1 }],
    ['one of the values', { apples: 12, a: 1, b: 1, c: 1, d: 1, e: 1, f: 1 }],
    ['all keys with other values', { apples: 1, pears: 1, plums: 1, figs: 2 }],
    ['the values of an earlier backup', STOCK],
  ])('refuses a log that began empty and took %s', (_, values) =>
    inVirtualTime(async () => {
      await lostGroup();
      const wiped = await group({ originInTokens });
      await writeAll(wiped, values);
      const code = originInTokens ? 'WRONG_GROUP' : 'STORE_BEHIND';
      for (const source of [wiped.node, wiped.log])
        await expect(backup(source, storage, { full: true })).rejects.toMatchObject({ code });
    })(),
  );
});

it(
  'verifies and continues a backup after one key of a transaction was written again',
  inVirtualTime(async () => {
    const { node } = await group();
    await node.transact(['ann', 'bob', 'eve'].map((key) => ({ type: 'write', key, value: 1 })));
    const first = await backup(node, storage);
    await node.write('ann', 2);
    await node.delete('eve');
    expect((await verifyBackup(storage, node)).keys).toBe(3);
    expect((await backup(node, storage)).series).toBe(first.series);
    const [next, other] = [await group(), await group()];
    await restore(storage, next.log);
    expect(await next.values('ann', 'bob', 'eve')).toEqual([2, 1, undefined]);
    await other.node.write('bob', 7);
    await expect(verifyBackup(storage, other.node)).rejects.toThrow('"bob" is not what the log has');
  }),
);

it(
  'gives a backup its own position when a key has vanished without a trace',
  inVirtualTime(async () => {
    const { log, node } = await group();
    for (const key of ['gone', 'kept']) await node.write(key, 1);
    const { position } = await backup(log, storage);
    await createKvClient(log).delete('gone');
    await backup(log, storage);
    const next = await group();
    await restore(storage, next.log, { to: position });
    expect(await next.values('gone', 'kept')).toEqual([1, 1]);
  }),
);

it.each(['.point', '.chunk'])('keeps and restores the backup between two with a damaged %s', (ending) =>
  inVirtualTime(async () => {
    const { node } = await group();
    const backUp = (value: number) =>
      node.write('x', value).then(() => backup(node, storage, { full: true, runtime }));
    const [, whole] = [await backUp(1), await backUp(2), await backUp(3)];
    for (const [name, bytes] of files)
      if (name.endsWith(ending) && !name.startsWith(whole.series)) files.set(name, bytes.slice(0, 5));
    for (const to of [whole.position, whole.at]) {
      const next = await group();
      await expect(restore(storage, next.log)).rejects.toThrow(`latest whole backup is ${whole.position} `);
      await restore(storage, next.log, { to });
      expect(await next.values('x')).toEqual([2]);
    }
    await pruneBackups(storage, { keep: 1 });
    expect((await listBackups(storage))[0]).toEqual(whole);
  })(),
);

it(
  'continues a restore that was interrupted, unless another place is wanted',
  inVirtualTime(async () => {
    const { log, node } = await group();
    await node.write('first', 1);
    const first = await backup(log, storage);
    await Promise.all(Array.from({ length: 300 }, (_, n) => node.write(String(n), n)));
    const second = await backup(log, storage);
    for (const [{ position }, keys] of [
      [first, 1],
      [second, 301],
    ] as const) {
      const next = await group();
      const stop = new AbortController();
      const onProgress = (): void => {
        stop.abort(new Error('interrupted'));
      };
      await expect(restore(storage, next.log, { signal: stop.signal, onProgress })).rejects.toThrow(
        'interrupted',
      );
      await expect(backup(next.log, storage)).rejects.toMatchObject({ code: 'RESTORE_UNFINISHED' });
      await restore(storage, next.log, { to: position });
      expect((await next.node.scan({ limit: 1_000, level: 'newest' })).items).toHaveLength(keys);
    }
  }),
);

it(
  'refuses a log with data, a store, a time between backups and a flipped bit',
  inVirtualTime(async () => {
    const [{ log, node }, next] = [await group(), await group()];
    await backup(log, storage, { runtime });
    expect((await verifyBackup(storage, log)).keys).toBe(0);
    await node.write('x', 1);
    const to = new Date(runtime.now());
    await node.write('x', 2);
    await backup(log, storage, { runtime });
    await expect(restore(storage, log)).rejects.toMatchObject({ code: 'STORE_NOT_EMPTY' });
    await expect(restore(storage, memoryStore())).rejects.toMatchObject({ code: 'WRONG_MODE' });
    await expect(restore(storage, next.log, { to })).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
    for (const [name, bytes] of files) if (name.endsWith('.chunk')) bytes[40] = (bytes[40] ?? 0) ^ 1;
    await expect(restore(storage, next.log)).rejects.toMatchObject({ code: 'BACKUP_CORRUPT' });
    expect(await createKvClient(next.log).list('')).toEqual([]);
  }),
);
