// @tier slow
import { memoryStore, type MultiPrimaryReplicated } from '@quorate/replication-adapters';
import { backup } from '@quorate/replication-adapters/backup';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Sqlite from 'better-sqlite3';
import { describe, expect, it } from 'vitest';
import { memoryStorage } from './simulation/history-backups.js';
import { virtualGroup } from './virtual-group.js';

const never = () => new Promise<never>(() => undefined);

describe('a primary whose replicas lag', () => {
  const options = { mode: 'primary', ack: 'async' };

  it.each(['close', 'stepDown'] as const)('loses no acknowledged write in %s', async (how) => {
    const group = await virtualGroup(options, undefined, { latencyMs: 100, maxPayload: 4_096 });
    const old = await group.primary();
    const node = group.at(old);
    await group.write(old, 'first', 0);
    const acknowledged: string[] = [];
    const write = (key: string) =>
      node.write(key, 'x'.repeat(1_500)).then(() => acknowledged.push(key), String);
    await Promise.all(Array.from({ length: 40 }, (_, n) => write(`before ${String(n)}`)));
    const handOver = how === 'close' ? node.close() : node.stepDown({ timeoutMs: 30_000 });
    for (let n = 0; n < 20; n++)
      await Promise.race([write(`during ${String(n)}`), group.runtime.advance(20)]);
    await group.settled(handOver);
    await group.stop(old);
    const next = await group.primary();
    expect(acknowledged.length).toBeGreaterThanOrEqual(40);
    for (const key of acknowledged)
      expect(await group.read(next, key, { level: 'newest' }), key).toHaveLength(1_500);
    expect(group.errors).toEqual([]);
  });

  it('goes on leading if stepDown runs out of time, and says what close could not hand over', async () => {
    const group = await virtualGroup({ ...options, suspectMs: 60_000 });
    const old = await group.primary();
    // With this `suspectMs`, the first election takes long enough to be reported.
    expect(group.errors.splice(0).filter((error) => !error.endsWith('NO_PRIMARY'))).toEqual([]);
    group.isolate(old);
    await group.write(old, 'x', 1);
    await expect(group.settled(group.at(old).stepDown())).rejects.toThrow('DEADLINE');
    await group.write(old, 'x', 2);
    const beganMs = group.runtime.monotonic();
    await group.settled(group.at(old).close({ drainMs: 300 }));
    expect(group.runtime.monotonic() - beganMs).toBeLessThan(1_300);
    expect(group.errors).toEqual([`${old}: HANDOVER_INCOMPLETE`]);
  });
});

describe('concurrent values that do not fit into one message', () => {
  it.each(['multi-primary', 'quorum'])('reach all nodes, and stop no other key: %s', async (mode) => {
    const group = await virtualGroup({ mode, antiEntropyMs: 500 }, undefined, { maxPayload: 4_096 });
    if (mode === 'multi-primary') for (const id of group.members) group.isolate(id);
    await group.settled(
      Promise.allSettled(group.members.map((id) => group.at(id).write('large', id.repeat(1_900)))),
    );
    for (let n = 0; n < 20; n++) await group.write('a', `small ${String(n)}`, n);
    for (const id of group.members) group.isolate(id, 'restore');
    await group.runtime.advance(3_000);
    for (let n = 0; n < 20; n++) expect(await group.readAll(`small ${String(n)}`)).toEqual([n, n, n]);
    const level = mode === 'quorum' ? 'newest' : 'eventual';
    expect(await group.settled(group.at('c').read('large', { level }))).toHaveProperty('siblings.length', 3);
    await group.write('b', 'large', 'small');
    await group.runtime.advance(100);
    expect(await group.readAll('large')).toEqual(['small', 'small', 'small']);
  });
});

it('a key that cannot be repaired is reported, and the others are repaired', async () => {
  const group = await virtualGroup({ mode: 'multi-primary', antiEntropyMs: 500 }, ['a', 'b']);
  group.isolate('b');
  for (let n = 0; n < 20; n++) await group.write('a', `key ${String(n)}`, n);
  const { get } = group.disk('b');
  group.disk('b').get = (key) => (key === 'key 7' ? Promise.reject(new Error('a bad sector')) : get(key));
  group.isolate('b', 'restore');
  await group.runtime.advance(2_000);
  expect(await group.disk('b').read(1, Infinity)).toHaveLength(19);
  expect(group.errors).toContain('a: NOT_CONFIRMED');
});

it('with sloppy quorums any w nodes take a write, and fewer do not', async () => {
  const members = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
  const placement = { pick: (_: string, count: number) => members.slice(0, count) };
  const group = await virtualGroup(
    { mode: 'quorum', n: 3, sloppy: true, placement, antiEntropyMs: 2_000 },
    members,
  );
  await group.stop('a', 'b', 'c', 'd', 'e');
  await group.write('g', 'x', 1);
  await group.stop('f');
  await expect(group.write('g', 'y', 1)).rejects.toMatchObject({ code: 'NOT_CONFIRMED' });
  for (const id of ['a', 'b', 'c']) await group.start(id);
  await group.runtime.advance(5_000);
  expect(await group.read('a', 'x')).toBe(1);
});

describe.each(['primary', 'quorum', 'multi-primary', 'causal'])(
  'a node of the mode %s on a silent store',
  (mode) => {
    it('ends each call at its deadline, says so, recovers and closes', async () => {
      const group = await virtualGroup({ mode, storeTimeoutMs: 2_000 }, ['a']);
      await group.write('a', 'x', 1);
      const { content } = group.disk('a');
      const silent = {
        load: never,
        get: never,
        at: never,
        read: never,
        append: never,
        truncate: never,
        compact: never,
      };
      group.disk('a').content = silent;
      const beganMs = group.runtime.monotonic();
      expect(await group.read('a', 'x', { timeoutMs: 100 })).toBe('NOT_CAUGHT_UP');
      await expect(group.settled(group.at('a').write('x', 2, { timeoutMs: 100 }))).rejects.toMatchObject({
        code: 'UNKNOWN_OUTCOME',
      });
      expect(group.runtime.monotonic() - beganMs).toBe(200);
      await group.runtime.advance(3_000);
      expect(group.at('a').health().status).toBe('degraded');
      expect(group.errors).not.toEqual([]);
      await group.runtime.advance(30_000);
      expect(group.at('a').health().status).toBe('stalled');
      group.disk('a').content = content;
      await group.runtime.advance(12_000);
      await group.write('a', 'x', 3);
      expect(group.at('a').health().status).toBe('working');

      group.disk('a').content = silent;
      void group.at('a').write('x', 4).catch(String);
      await group.runtime.advance(10);
      const closingMs = group.runtime.monotonic();
      await group.settled(group.at('a').close({ drainMs: 200 }));
      expect(group.runtime.monotonic() - closingMs).toBeLessThanOrEqual(1_200);
      expect(group.at('a').health().status).toBe('stalled');
    });
  },
);

it.each(['store', 'storage'])('a backup ends at its deadline if its %s is silent', async (silent) => {
  const runtime = createVirtualRuntime();
  const [store, storage] = [memoryStore(), memoryStorage()];
  Object.assign(silent === 'store' ? store : storage, { load: never, put: never });
  const failure = backup(store, storage, { runtime, timeoutMs: 1_000 }).catch(String);
  await runtime.advance(1_000);
  expect(await failure).toContain('DEADLINE');
});

describe('ten times as much', () => {
  it('elements in a set leave about ten times as many bytes in the store', async () => {
    const bytesOf = async (count: number): Promise<number> => {
      const group = await virtualGroup({ mode: 'multi-primary' }, ['a']);
      const set = (group.at('a') as unknown as MultiPrimaryReplicated<unknown>).set('followers');
      for (let n = 0; n < count; n++) await set.add([String(n).padEnd(2_000)]);
      return (await group.disk('a').read(0, Infinity)).reduce(
        (sum, { value }) => sum + (value?.length ?? 0),
        0,
      );
    };
    expect(await bytesOf(200)).toBeLessThan(15 * (await bytesOf(20)));
  });

  /** A store in SQLite, and the count of rows that its statements look at. */
  async function sqlite(entries: number, bytes: number) {
    const db = new Sqlite(':memory:');
    const store = await sqlStore(sqliteDatabase(db));
    const value = new Uint8Array(bytes);
    const all = Array.from({ length: entries }, (_, n) => ({
      seq: n + 1,
      epoch: 1,
      atMs: 0,
      hash: '',
      key: `k${String(n)}`,
      value,
    }));
    await store.append({ epoch: 1, notes: '' }, 0, all);
    return { db, store };
  }

  it('values in SQLite take about ten times as many rows to read in pages', async () => {
    const rowsOf = async (entries: number): Promise<number> => {
      const { db, store } = await sqlite(entries, 1_000);
      let rows = 0;
      // The statement asks for the length of each key and value that it looks at.
      db.function('length', (text: { length: number }) => ((rows += 0.5), text.length));
      for (let after = 0; after < entries;) after = (await store.read(after, 10_000)).at(-1)?.seq ?? entries;
      return rows;
    };
    const [few, many] = [await rowsOf(200), await rowsOf(2_000)];
    expect(few).toBeGreaterThanOrEqual(200);
    expect(many).toBeLessThan(12 * few);
  });

  it.each([100, 1_000])('keys in SQLite do not make a read walk the log: %i', async (entries) => {
    const statements: string[] = [];
    const db = new Sqlite((await sqlite(entries, 1)).db.serialize(), {
      verbose: (text) => statements.push(String(text)),
    });
    expect((await (await sqlStore(sqliteDatabase(db))).get('k0'))?.seq).toBe(1);
    const plan = db.prepare<[], { detail: string }>(`explain query plan ${String(statements.at(-1))}`).all();
    expect(plan.map(({ detail }) => detail)).toEqual([
      expect.stringMatching(/^SEARCH .*\(name=\? AND entry_key=\?\)/),
    ]);
  });
});
