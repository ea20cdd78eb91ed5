import { strict as assert } from 'node:assert';
import { type Entry, type ReplicaStore, StaleWriterError } from '@quorate/replication-adapters';
import { optionNames } from '@quorate/runtime';
import { rangeAfter, rangeOf } from './core/key-range.js';
import { KeyIndex } from './log/key-index.js';
import type { KeyRange } from './store.js';

/** The two functions that the kit needs of a test runner; those of `node:test`, Vitest, Jest and Mocha fit. */
export interface StoreConformanceRunner {
  describe(name: string, define: () => void): void;
  it(name: string, run: () => Promise<void>): void;
}

/** Options of {@link storeConformance}. */
export interface StoreConformanceOptions {
  /** The name of the group of tests. */
  readonly name: string;
  readonly runner: StoreConformanceRunner;
  /** Makes an empty store for one check. */
  setup(): Promise<ReplicaStore>;
  /**
   * Opens the same store again, as after a restart of the process. Without it, the checks continue with the open store.
   * Pass it for every store that is on a disk.
   */
  reopen?(store: ReplicaStore): Promise<ReplicaStore>;
  /**
   * Changes a store behind its back, as an operator or a fail-over of the database does. With it the kit empties a store,
   * sets it back and swaps it, both while it is open and between two openings, and demands that it honours `replaces`.
   */
  readonly history?: StoreHistoryFaults;
}

/** Functions that change the content of a store without using the store. */
export interface StoreHistoryFaults {
  /** Removes everything that the store has written. */
  empty(store: ReplicaStore): Promise<void>;
  /** Copies everything that the store has written. The result writes that copy into an emptied store. */
  snapshot(store: ReplicaStore): Promise<(into: ReplicaStore) => Promise<void>>;
}

const bytes = (text: string): Uint8Array => Buffer.from(text);
const entry = (seq: number, key: string, value: string | undefined, epoch = 1): Entry => ({
  seq,
  epoch,
  atMs: 1_700_000_000_000 + seq,
  hash: `hash ${String(seq)}`,
  key,
  value: value === undefined ? undefined : bytes(value),
});
/** Drivers return buffers of several kinds; only the bytes count. */
const plain = (one: Entry | undefined): unknown =>
  one && { ...one, value: one.value === undefined ? undefined : Buffer.from(one.value).toString('hex') };
const same = (actual: Entry | undefined, expected: Entry | undefined): void => {
  assert.deepEqual(plain(actual), plain(expected));
};
const seqs = (entries: readonly Entry[]): number[] => entries.map(({ seq }) => seq);
const EVERYTHING = 1_000_000;
const head = (epoch: number, notes = `notes ${String(epoch)}`): { epoch: number; notes: string } => ({
  epoch,
  notes,
});
const NOTHING_DONE = { to: 0, reap: 0 };

/** Checks that a store keeps the contract of `ReplicaStore`. */
export function storeConformance(options: StoreConformanceOptions): void {
  optionNames('options', options, { name: true, runner: true, setup: true, reopen: true, history: true });
  const { name, runner } = options;
  const setup = (): Promise<ReplicaStore> => options.setup();
  const it = (title: string, run: () => Promise<void>): void => {
    runner.it(title, run);
  };
  const again = async (store: ReplicaStore): Promise<ReplicaStore> =>
    (await options.reopen?.(store)) ?? store;

  runner.describe(name, () => {
    it('is empty at first', async () => {
      const store = await setup();
      assert.deepEqual(await store.load(), { epoch: 0, notes: '', last: undefined });
      assert.equal(await store.get('a'), undefined);
      assert.equal(await store.at(5), undefined);
      assert.deepEqual(await store.read(0, EVERYTHING), []);
    });

    it('keeps entries and the head, and finds the newest entry of a key', async () => {
      const store = await setup();
      const entries = [
        entry(1, '', undefined),
        entry(2, 'a', 'one'),
        entry(3, 'b', ''),
        entry(4, 'a', 'two'),
      ];
      await store.append(head(1), 0, entries.slice(0, 2));
      await store.append(head(1, 'später 漢字'), 2, entries.slice(2));
      const found = await again(store);
      const { last, ...rest } = await found.load();
      assert.deepEqual(rest, { epoch: 1, notes: 'später 漢字' });
      same(last, entries[3]);
      same(await found.get('a'), entries[3]);
      same(await found.get('b'), entries[2]);
      assert.equal(await found.get('A'), undefined);
      (await found.read(0, EVERYTHING)).forEach((one, at) => {
        same(one, entries[at]);
      });
    });

    it('takes keys and values as they are', async () => {
      const store = await setup();
      const keys = ['x'.repeat(255), 'it\'s; \\ "%_', 'é', 'e\u0301', 'Key', 'key', ' key', 'key '];
      const value = Uint8Array.from({ length: 256 }, (_, at) => at);
      const entries = keys.map((key, at) => ({ ...entry(at + 1, key, ''), value }));
      await store.append(head(1), 0, entries);
      for (const one of entries) same(await store.get(one.key), one);
    });

    it('refuses a writer of an earlier epoch, and one that does not know the last entry', async () => {
      const store = await setup();
      await store.append(head(5), 0, [entry(1, 'a', 'one', 5)]);
      const stale = (work: Promise<void>): Promise<void> => assert.rejects(work, StaleWriterError);
      await stale(store.append(head(4), 1, [entry(2, 'a', 'stale', 4)]));
      await stale(store.append(head(6), 0, [entry(1, 'a', 'stale', 6)]));
      await stale(store.append(head(6), 2, [entry(3, 'a', 'stale', 6)]));
      await stale(store.truncate(head(4), 1, 0));
      await stale(store.truncate(head(5), 2, 0));
      const { epoch, notes, last } = await store.load();
      assert.deepEqual([epoch, notes, last?.seq], [5, 'notes 5', 1]);
      same(await store.get('a'), entry(1, 'a', 'one', 5));
    });

    it('promises an epoch without an entry', async () => {
      const store = await setup();
      await store.append(head(7), 0, []);
      const found = await again(store);
      assert.deepEqual(await found.load(), { epoch: 7, notes: 'notes 7', last: undefined });
      await assert.rejects(found.append(head(6), 0, [entry(1, 'a', 'stale', 6)]), StaleWriterError);
    });

    it('takes entries back, and the values before them count again', async () => {
      const store = await setup();
      const entries = [entry(1, 'a', 'one'), entry(3, 'a', 'two'), entry(4, 'b', 'two')];
      await store.append(head(1), 0, entries);
      await store.truncate(head(2), 4, 2);
      const found = await again(store);
      const { last, ...rest } = await found.load();
      assert.deepEqual(rest, { epoch: 2, notes: 'notes 2' });
      same(last, entries[0]);
      same(await found.get('a'), entries[0]);
      assert.equal(await found.get('b'), undefined);
      await found.append(head(2), 1, [entry(2, 'b', 'three', 2)]);
      await found.truncate(head(2), 2, 0);
      assert.equal((await found.load()).last, undefined);
      assert.equal(await found.get('a'), undefined);
    });

    it('takes thousands of entries at once, several of them for one key', async () => {
      const store = await setup();
      const entries = Array.from({ length: 4_200 }, (_, at) => entry(at + 1, String(at % 300), String(at)));
      await store.append(head(1), 0, entries);
      same(await store.get('299'), entries.at(-1));
      await store.truncate(head(1), 4_200, 700);
      for (const at of [400, 499, 500, 699]) same(await store.get(String(at % 300)), entries[at]);
    });

    it('reads in order from any place, in pages of about as many bytes as asked for', async () => {
      const store = await setup();
      const entries = [1, 2, 4, 5, 9].map((seq) => entry(seq, `key ${String(seq)}`, 'x'.repeat(100)));
      await store.append(head(1), 0, entries);
      assert.deepEqual(seqs(await store.read(2, EVERYTHING)), [4, 5, 9]);
      assert.deepEqual(seqs(await store.read(3, 1)), [4]);
      const page = seqs(await store.read(0, 250));
      assert.ok(
        page.length >= 2 && page.length <= 4,
        `a page of 250 bytes has ${String(page.length)} entries of 105`,
      );
      assert.deepEqual(
        [await store.at(0), (await store.at(3))?.seq, (await store.at(99))?.seq],
        [undefined, 2, 9],
      );
    });

    it('forgets what was written again, and nothing else', async () => {
      const store = await setup();
      const entries = [
        entry(1, '', undefined),
        entry(2, 'a', 'old'),
        entry(3, 'b', 'only'),
        entry(4, 'a', 'new'),
        entry(5, '', undefined, 2),
        entry(6, 'b', 'newer', 2),
      ];
      await store.append(head(2), 0, entries);
      await store.compact(5, 0, NOTHING_DONE);
      assert.deepEqual(seqs(await store.read(0, EVERYTHING)), [1, 3, 4, 5, 6]);
      same(await store.get('a'), entries[3]);
      await store.append(head(2), 6, [entry(7, 'a', 'newest', 2), entry(8, 'c', 'last', 2)]);
      await store.compact(7, 0, { to: 5, reap: 0 });
      assert.deepEqual(seqs(await store.read(0, EVERYTHING)), [1, 5, 6, 7, 8]);
    });

    it('forgets a deletion only with all that it deleted, and only when it may', async () => {
      const store = await setup();
      const entries = [
        entry(1, 'a', 'one'),
        entry(2, 'a', undefined),
        entry(3, 'b', 'one'),
        entry(4, 'b', undefined),
        entry(5, 'c', 'last'),
      ];
      await store.append(head(1), 0, entries);
      await store.compact(4, 2, NOTHING_DONE);
      assert.deepEqual(seqs(await store.read(0, EVERYTHING)), [4, 5]);
      assert.equal((await store.get('a'))?.value, undefined);
      same(await store.get('b'), entries[3]);
      await store.append(head(1), 5, [entry(6, 'b', 'again'), entry(7, 'c', 'last')]);
      await store.compact(6, 6, { to: 4, reap: 2 });
      assert.deepEqual(seqs(await store.read(0, EVERYTHING)), [5, 6, 7]);
      same(await store.get('b'), entry(6, 'b', 'again'));
    });

    it('keeps a hash of 64 characters, which may tell when a value expires', async () => {
      const store = await setup();
      const one = { ...entry(1, 'a', 'one'), hash: `${'Az09-_'.repeat(9)}~mf3k2a1b+` };
      await store.append(head(1), 0, [one]);
      same(await (await again(store)).get('a'), one);
    });

    it('lists the keys of a range once each, in the order of their bytes', async () => {
      const store = await setup();
      const keys = [' ', 'A', 'a', 'a ', 'a%', 'a/1', 'a/2', 'a_', 'b', 'é', '\uff5e', '😀', '😀!'];
      const written = ['', ...[...keys].reverse(), 'a/1', 'a/1'].map((key, at) => entry(at + 1, key, 'one'));
      await store.append(head(1), 0, written);
      const list = keysOf(await again(store), written.length);
      assert.deepEqual(await list(rangeOf(), 100), keys);
      assert.deepEqual(await list(rangeOf('a'), 5), ['a', 'a ', 'a%', 'a/1', 'a/2']);
      assert.deepEqual(await list(rangeAfter(rangeOf('a'), 'a'), 1), ['a ']);
      assert.deepEqual(await list(rangeOf('a%'), 100), ['a%']);
      assert.deepEqual(await list(rangeOf('', 'a/2', 'é'), 100), ['a/2', 'a_', 'b']);
      assert.deepEqual(await list(rangeOf('😀'), 100), ['😀', '😀!']);
      assert.deepEqual(await list(rangeOf('c'), 100), []);
    });

    it('lists a key again whose deletion was taken back, and none that is forgotten', async () => {
      const store = await setup();
      const entries = [
        entry(1, 'a', 'one'),
        entry(2, 'a', undefined),
        entry(3, 'b', 'one'),
        entry(4, 'c', 'one'),
      ];
      await store.append(head(1), 0, [...entries, entry(5, 'b', undefined), entry(6, 'd', 'one')]);
      await store.truncate(head(1), 6, 4);
      await store.compact(3, 3, NOTHING_DONE);
      assert.deepEqual(await keysOf(store, 4)(rangeOf(), 100), ['b', 'c']);
    });

    const { history } = options;
    if (history === undefined) return;
    for (const fault of ['emptied', 'set back', 'swapped'] as const) {
      it(`shows that it was ${fault} while it was open, and refuses a writer that does not know`, () =>
        checkHistory(fault, history, setup, (store) => Promise.resolve(store)));
      it(`shows that it was ${fault} while it was closed, and refuses a writer that does not know`, () =>
        checkHistory(fault, history, setup, again));
    }
  });
}

/** Lists keys as a node does: by the store's own function, or from an index over its log. */
function keysOf(
  store: ReplicaStore,
  last: number,
): (range: KeyRange, limit: number) => Promise<readonly string[]> {
  const index = new KeyIndex(
    (...call) => store.read(...call),
    () => last,
  );
  return (range, limit) => store.keys?.(range, limit) ?? index.keys(range, limit);
}

async function checkHistory(
  fault: 'emptied' | 'set back' | 'swapped',
  history: StoreHistoryFaults,
  setup: () => Promise<ReplicaStore>,
  open: (store: ReplicaStore) => Promise<ReplicaStore>,
): Promise<void> {
  // The stranger's log has the same epoch and length, so only the notes tell it apart.
  const [own, foreign] = [entry(1, 'a', 'own'), [entry(1, 'a', 'foreign'), entry(2, 'c', 'foreign')]];
  const stranger = await setup();
  await stranger.append(head(1, 'foreign'), 0, foreign);
  const swap = await history.snapshot(stranger);
  const before = await setup();
  await before.append(head(1, 'earlier'), 0, [own]);
  const setBack = await history.snapshot(before);
  await before.append({ ...head(1, 'Later'), replaces: 'earlier' }, 1, [entry(2, 'b', 'own')]);
  same(await before.get('b'), entry(2, 'b', 'own'));

  await history.empty(before);
  if (fault !== 'emptied') await (fault === 'swapped' ? swap : setBack)(before);
  const { notes, entries } = {
    emptied: { notes: '', entries: [] },
    'set back': { notes: 'earlier', entries: [own] },
    swapped: { notes: 'foreign', entries: foreign },
  }[fault];
  const store = await open(before);
  const last = entries.length;
  if (store.peek !== undefined) assert.deepEqual(await store.peek(), { notes, last });
  assert.equal(await store.get('b'), undefined);
  const next = [entry(last + 1, 'd', 'new')];
  const unaware = { ...head(1), replaces: 'Later' };
  await assert.rejects(store.append(unaware, 2, [entry(3, 'd', 'new')]), StaleWriterError);
  await assert.rejects(store.append(unaware, last, next), StaleWriterError);
  await assert.rejects(store.truncate(unaware, last, 0), StaleWriterError);
  const found = await store.load();
  assert.deepEqual([found.notes, found.last?.seq ?? 0], [notes, last]);
  await store.append({ ...head(1), replaces: notes }, last, next);
  assert.deepEqual((await store.read(0, EVERYTHING)).map(plain), [...entries, ...next].map(plain));
}
