// @tier slow
import { memoryStore } from '@quorate/replication-adapters';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { PageSender } from '../src/log/page-sender.js';
import { openLog } from './deleted-keys.js';
import { lineGroup } from './line-group.js';

/** A node returns after it has missed values of these sizes. */
async function returning(mode: 'primary' | 'causal', sizes: readonly number[], mbit: number, isNew = false) {
  const group = await lineGroup(mode, mode === 'primary' ? ['a', 'b', 'c'] : ['a', 'b']);
  const source = group.primary() ?? 'a';
  const far = source === 'b' ? 'a' : 'b';
  const write = () =>
    group.settled(
      Promise.all(sizes.map((size, at) => group.at(source).write(`key/${at}`, 'x'.repeat(size)))),
    );
  await group.stop(far);
  await write();
  if (isNew) group.stores.set(far, memoryStore());
  group.mbit.set(far, mbit);
  group.frames.length = 0;
  await group.start(far);
  const hasAll = async () => (await group.stores.get(far)?.get(`key/${sizes.length - 1}`)) !== undefined;
  const pages = () => group.frames.flatMap(({ to, bytes }) => (to === far && bytes > 2_000 ? bytes : []));
  return { ...group, source, far, write, hasAll, pages };
}

const CARTS = Array<number>(500).fill(5_000);

describe.each(['primary', 'causal'] as const)('in the mode %s', (mode) => {
  it.each([
    { mbit: 2, isNew: false },
    { mbit: 2, isNew: true },
    { mbit: 0.5, isNew: false },
  ])('a node catches up at $mbit Mbit/s (new disk: $isNew)', async ({ mbit, isNew }) => {
    const group = await returning(mode, CARTS, mbit, isNew);
    await group.runtime.advance(60_000 / mbit);
    expect(await group.hasAll()).toBe(true);
    expect(group.pages().reduce((sum, bytes) => sum + bytes)).toBeLessThan(5_000_000);
    expect(group.at(group.far).health().status).toBe('working');
  });

  it('a new disk gets values that take longer than the usual deadline', async () => {
    const group = await returning(
      mode,
      [...CARTS.slice(0, 50), 500_000, ...CARTS.slice(0, 50), 500_000],
      1,
      true,
    );
    await group.runtime.advance(90_000);
    expect(await group.hasAll()).toBe(true);
  });

  it('a fast line gets full pages, also after it has been slow', async () => {
    for (const mbit of [1_000, 2]) {
      const group = await returning(mode, CARTS, mbit);
      await group.runtime.advance(60_000);
      group.mbit.clear();
      group.frames.length = 0;
      await group.write();
      await group.runtime.advance(2_000);
      expect(group.pages()).toHaveLength(3);
    }
  });

  it('a node is never healthy while even the longest deadline is too short', async () => {
    const group = await returning(mode, [500_000], 0.1);
    // A whole pull with the longest deadline follows the first copy of the value, which takes 40 seconds.
    await group.runtime.advance(90_000);
    for (let second = 0; second < 60; second++) {
      await group.runtime.advance(1_000);
      expect(group.at(group.far).health().status).not.toBe('working');
    }
  });
});

it('a replica follows a new primary without waiting for a lengthened deadline', async () => {
  const group = await lineGroup('primary', ['a', 'b', 'c']);
  const first = group.primary() ?? '';
  const far = first === 'a' ? 'b' : 'a';
  group.network.stall(far);
  await group.runtime.advance(17_000);
  group.network.stall(first);
  group.network.resume(far);
  await group.runtime.runUntil(() => ![first, undefined].includes(group.primary()));
  await group.settled(group.at(group.primary() ?? '').write('apples', 1, { timeoutMs: 1_000 }));
  expect(await group.stores.get(far)?.get('apples')).toBeDefined();
});

it('a smaller page still ends with a whole transaction', async () => {
  const runtime = createVirtualRuntime();
  const log = await openLog(memoryStore());
  const value = new Uint8Array(10_000);
  await log.extend(
    1,
    Array.from({ length: 80 }, (_, at) => ({ atMs: 0, key: `${at}`, value, continues: at % 8 < 7 })),
  );
  const sender = new PageSender(log, runtime, 2_000);
  const lengths = [];
  for (let asked = 0; asked < 4; asked++) lengths.push((await sender.read('b', 0, 1_000_000)).entries.length);
  expect(lengths).toEqual([80, 16, 8, 8]);
});
