import { type Entry, memoryStore, type ReplicaStore, replicate } from '@quorate/replication-adapters';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { describe, expect, it, vi } from 'vitest';
import { ReplicaLog } from '../src/log/replica-log.js';

const change = (key: string) => ({ atMs: 0, key, value: Uint8Array.of(1) });

describe.each(['primary', 'quorum', 'causal'] as const)('a node of the mode %s', (mode) => {
  /** A store of a group, after its notes or entries were changed behind its back. */
  async function storeOf(
    group: string,
    notes = (text: string) => text,
    entry = (one: Entry): Entry | Entry[] => one,
  ): Promise<ReplicaStore> {
    const [original, copy] = [memoryStore(), memoryStore()];
    const entries = await (await ReplicaLog.open(original, group)).extend(1, ['x', 'y', 'z'].map(change));
    await copy.append({ epoch: 1, notes: notes((await original.load()).notes) }, 0, entries.flatMap(entry));
    return copy;
  }
  const own = `${mode}/default`;

  it.each([
    ['of another name', () => storeOf(`${mode}/stock`), /STORE_DIVERGED.*stock.*a store of its own/],
    [
      'of another mode',
      () => storeOf(mode === 'causal' ? 'primary/default' : 'causal/default'),
      /STORE_DIVERGED/,
    ],
    [
      'of a later version',
      () => storeOf(own, (text) => text.replace('"format":1', '"format":3')),
      /STORE_TOO_NEW.*update/,
    ],
    ['with notes that are cut', () => storeOf(own, (text) => text.slice(0, 9)), /STORE_CORRUPT.*Empty it/],
    ['with notes that say nothing', () => storeOf(own, () => 'null'), /STORE_CORRUPT/],
    [
      'with a flipped bit',
      () => storeOf(own, undefined, (one) => (one.key === 'y' ? { ...one, value: Uint8Array.of(3) } : one)),
      /STORE_CORRUPT.*entry 2/,
    ],
    [
      'whose first entry was deleted',
      () => storeOf(own, undefined, (one) => (one.key === 'x' ? [] : one)),
      /STORE_CORRUPT.*entry 1 is missing/,
    ],
    [
      'with an entry deleted above the compacted ones',
      () =>
        storeOf(
          own,
          (text) => text.replace('"compacted":0', '"compacted":1'),
          (one) => (one.key === 'y' ? [] : one),
        ),
      /STORE_CORRUPT.*entry 2 is missing/,
    ],
  ])('refuses a store %s, and leaves it as it is', async (_, make, message) => {
    const store = await make();
    const before = await store.load();
    await using transport = createTransport(createMemoryNetwork().link('a'));
    await expect(replicate({ mode: mode as 'causal', members: ['a'], store, transport })).rejects.toThrow(
      message,
    );
    expect(await store.load()).toEqual(before);
  });
});

it('a log finds its end again after a write failed and its outcome could not be read either', async () => {
  const store = memoryStore();
  const log = await ReplicaLog.open(store, 'primary/default');
  const append = store.append.bind(store);
  vi.spyOn(store, 'append').mockImplementationOnce(async (...call) => {
    await append(...call);
    throw new Error('the answer was lost');
  });
  vi.spyOn(store, 'load').mockRejectedValueOnce(new Error('still away'));
  await expect(log.extend(1, [change('x')])).rejects.toThrow('the answer was lost');
  await log.ready();
  expect(log.last.seq).toBe(1);
});
