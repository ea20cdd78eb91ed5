import type { Entry, ReplicaStore } from '@quorate/replication-adapters';
import { expect, it } from 'vitest';
import { readEntryRange } from '../src/log/entry-range.js';
import { ReplicaLog } from '../src/log/replica-log.js';
import { catchUp } from '../src/primary/catch-up.js';
import { ChangingDisk } from './changing-disk.js';

export const openLog = (store: ReplicaStore) => ReplicaLog.open(store, 'primary/default');

/** Appends a write of each key, or its deletion if it begins with a minus. */
export const append = (log: ReplicaLog, keys: readonly string[]) =>
  log.extend(
    1,
    keys.map((key) => ({
      atMs: 0,
      key: key.replace(/^-/, ''),
      value: key.startsWith('-') ? undefined : Uint8Array.of(1),
    })),
  );

/** The keys of all entries, in the same notation. */
export async function contentOf(store: ReplicaStore): Promise<string[]> {
  const entries: Entry[] = [];
  for (;;) {
    const page = await store.read(entries.at(-1)?.seq ?? 0, 100_000);
    if (page.length === 0) return entries.map(({ key, value }) => (value === undefined ? `-${key}` : key));
    entries.push(...page);
  }
}

/** Copies up to `pages` pages of one entry each. */
async function copy(from: ReplicaLog, to: ReplicaLog, pages = 20): Promise<void> {
  for (let left = pages; left > 0 && to.last.seq < from.last.seq; left--) {
    const range = await readEntryRange(from, to.last.seq, 100);
    await catchUp(to, 1, to.last.seq, { ...range, commit: range.last }, () => Promise.resolve());
  }
}

const HISTORY = ['a', 'gone', 'b', '-gone', 'c', 'd'];
const LIVE = ['a', 'b', 'c', 'd'];

/** The cases that every kind of store must pass alike. */
export function deletedKeysStayDeleted(newStore: () => Promise<ReplicaStore>): void {
  async function logWith(keys: readonly string[]) {
    const store = new ChangingDisk(await newStore());
    const log = await openLog(store);
    await append(log, keys);
    return { store, log };
  }

  it('the store checks only the range that a compaction names', async () => {
    const { store } = await logWith(['early', '-early', 'gone', '-gone', 'a', 'a', 'b']);
    await store.compact(6, 6, { to: 4, reap: 2 });
    expect(await contentOf(store)).toEqual(['early', '-early', 'gone', 'a', 'b']);
  });

  it('the store shares no bytes with its callers', async () => {
    const { store, log } = await logWith([]);
    const value = Buffer.of(7);
    await log.extend(1, [{ atMs: 0, key: 'a', value }]);
    const read = [
      await store.get('a'),
      await store.at(1),
      (await store.load()).last,
      ...(await store.read(0, 1)),
    ];
    for (const entry of [{ value }, ...read]) entry?.value?.fill(0);
    expect((await store.get('a'))?.value?.[0]).toBe(7);
  });

  it('a replica that has copied across compacted entries drops a deletion together with its value', async () => {
    const [primary, replica] = [await logWith(HISTORY), await logWith(HISTORY.slice(0, 2))];
    await primary.log.compact(4, 0);
    await copy(primary.log, replica.log);
    await (await openLog(replica.store)).compact(5, 5);
    expect(await contentOf(replica.store)).toEqual(LIVE);
  });

  it.each([
    { reap: 0, failing: 1 },
    { reap: 4, failing: 1 },
    { reap: 4, failing: 2 },
  ])(
    'no deleted value is left after call $failing of a compaction that reaps to $reap has failed',
    async ({ reap, failing }) => {
      const { store, log } = await logWith(HISTORY);
      let calls = 0;
      store.compact = (...call) =>
        ++calls === failing ? Promise.reject(new Error('killed')) : store.content.compact(...call);
      await expect(log.compact(4, reap)).rejects.toThrow('killed');
      await (await openLog(store)).compact(5, 5);
      expect(await contentOf(store)).not.toContain('gone');
    },
  );

  it.each([1, 2])('a refill that begins during call %i of a compaction misses no deletion', async (slow) => {
    const [primary, replica] = [await logWith(HISTORY), await logWith([])];
    let calls = 0;
    primary.store.compact = async (...call) => {
      if (++calls === slow) await copy(primary.log, replica.log, 2);
      await primary.store.content.compact(...call);
    };
    await primary.log.compact(5, 5);
    expect(replica.log.last.seq).toBeGreaterThan(0);
    await copy(primary.log, replica.log);
    expect(await contentOf(replica.store)).toEqual(LIVE);
  });

  it('a refill whose first page is overtaken by a whole compaction misses no deletion', async () => {
    const [primary, replica] = [await logWith(HISTORY.slice(1)), await logWith([])];
    primary.store.read = async (...call) => {
      const page = await primary.store.content.read(...call);
      await primary.log.compact(4, 4);
      return page;
    };
    await copy(primary.log, replica.log);
    expect(await contentOf(replica.store)).toEqual(LIVE.slice(1));
  });

  it('a refill from primaries that have compacted differently misses no deletion', async () => {
    const [ahead, behind, replica] = [await logWith(HISTORY), await logWith(HISTORY), await logWith([])];
    await ahead.log.compact(5, 5);
    await copy(ahead.log, replica.log, 1);
    await copy(behind.log, replica.log, 1);
    await copy(ahead.log, await openLog(replica.store));
    expect(await contentOf(replica.store)).toEqual(LIVE);
  });
}
