// @tier slow
import { memoryStore } from '@quorate/replication-adapters';
import {
  backup,
  type BackupOptions,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { describe, expect, it } from 'vitest';
import { memoryStorage } from './simulation/history-backups.js';
import { virtualGroup } from './virtual-group.js';

const HOUR_MS = 3_600_000;

describe.each(['primary', 'causal', 'quorum'])('an interrupted full backup in the mode %s', (mode) => {
  /** A group whose full backups have two chunks or more, with one finished backup and an interrupted one. */
  async function interrupted() {
    const group = await virtualGroup({ mode }, ['a']);
    const files = new Map<string, Uint8Array>();
    const storage = memoryStorage(files);
    for (let n = 0; n < 8; n++) await group.write('a', `photo/${String(n)}`, 'x'.repeat(50_000));
    // The pages of a store are 4 MiB, or 4,096 entries.
    const node = group.at('a');
    await group.settled(Promise.all(Array.from({ length: 4_200 }, (_, n) => node.write(String(n), n))));
    let laterMs = 0;
    const runtime = { ...group.runtime, now: () => group.runtime.now() + laterMs };
    const full = (options: BackupOptions = {}) =>
      group.settled(backup(node, storage, { runtime, full: true, ...options }));
    const allSeries = () => [...new Set([...files.keys()].map((name) => name.split('/')[0]))];
    const interrupt = async () => {
      const stop = new AbortController();
      const onProgress = () => stop.abort(new Error('cut off'));
      await expect(full({ signal: stop.signal, onProgress })).rejects.toThrow('cut off');
      return String(allSeries().at(-1));
    };
    const finished = await full();
    const unfinished = await interrupt();
    const wait = (ms: number) => (laterMs += ms);
    return { group, files, storage, full, interrupt, allSeries, wait, finished, unfinished };
  }

  it('continues with the next full one, which has the changes since', async () => {
    const { group, files, storage, full, allSeries, wait, finished, unfinished } = await interrupted();
    const chunk = files.get(`${unfinished}/0.chunk`);
    wait(11 * HOUR_MS);
    await group.write('a', 'late', 1);
    await group.settled(group.at('a').delete('photo/0'));
    expect(await full()).toMatchObject({ series: unfinished });
    expect(files.get(`${unfinished}/0.chunk`) === chunk).toBe(true);
    expect(allSeries()).toEqual([finished.series, unfinished]);
    // A finished one is never continued.
    const restored = memoryStore();
    await restore(storage, restored);
    expect((await full()).series).not.toBe(unfinished);
    await group.start('a', restored);
    expect(await group.read('a', 'late')).toBe(1);
    expect(await group.read('a', 'photo/0')).toBeUndefined();
    expect(await group.read('a', '4199')).toBe(4_199);
  });

  it('starts again after twelve hours, and pruning deletes what was given up', async () => {
    const { storage, full, interrupt, allSeries, wait, finished, unfinished } = await interrupted();
    wait(12 * HOUR_MS + 1_000);
    const next = await interrupt();
    expect(next).not.toBe(unfinished);
    await pruneBackups(storage, { keep: 4 });
    expect(allSeries()).toEqual([finished.series, next]);
    expect(await full()).toMatchObject({ series: next });
  });

  it('starts again if one of its files is damaged', async () => {
    const { files, storage, full, unfinished } = await interrupted();
    files.get(`${unfinished}/0.chunk`)?.fill(7, 100, 101);
    expect((await full()).series).not.toBe(unfinished);
    expect(await verifyBackup(storage)).toMatchObject({ keys: 4_208 });
  });
});
