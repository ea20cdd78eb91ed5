import { memoryStore, type QuorumReplicated, ReplicationError } from '@quorate/replication-adapters';
import { sleep } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { copyOf } from './changing-disk.js';
import { countingStore, dataGroup, type Mode, MODES } from './data-group.js';

const merge = (carts: readonly string[][]) => [...new Set(carts.flat())].sort();
const hasSiblings = (mode: Mode) => mode === 'quorum' || mode === 'multi-primary';
const adding =
  (item: string) =>
  (cart: string[] = []) =>
    [...cart, item].sort();

async function carts(mode: Mode, options: object = {}, members = ['a', 'b', 'c']) {
  const group = await dataGroup<string[]>(mode, {
    members,
    options: { ...(hasSiblings(mode) && { merge }), ...options },
  });
  return { ...group, at: (id: string) => group.at(id) as QuorumReplicated<string[]> };
}

describe.each(MODES)('update in the mode %s', (mode) => {
  it('loses none of many at the same time on all nodes', async () => {
    const { at, settled, runtime, values, members } = await carts(mode);
    const items = members.flatMap((id) => [1, 2, 3, 4, 5, 6].map((number) => `${id}${String(number)}`));
    await settled(Promise.all(items.map((item) => at(item.charAt(0)).update('cart', adding(item)))));
    await runtime.advance(500);
    expect(await values('cart')).toEqual([items, items, items]);
  });

  it('keeps the expiry unless told otherwise, deletes, and passes on the error of its function', async () => {
    const { at, settled, runtime } = await carts(mode);
    const expiryAfter = async (options: object) => {
      await runtime.advance(1_000);
      await settled(at('a').update('cart', adding('tea'), options));
      return (await settled(at('a').read('cart'))).expiresAt?.getTime();
    };
    const first = await expiryAfter({ ttlMs: 60_000 });
    expect(first).toBeCloseTo(runtime.now() + 60_000, -2);
    expect(await expiryAfter({})).toBe(first);
    expect(await expiryAfter({ expiresAt: null })).toBeUndefined();
    await expect(
      settled(at('a').update('cart', () => Promise.reject(new Error('sold out')))),
    ).rejects.toThrow('sold out');
    await expect(
      settled(at('a').update('cart', () => new Promise<undefined>(() => undefined))),
    ).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED', definite: true });
    expect(await settled(at('a').update('cart', () => undefined))).toMatchObject({ value: undefined });
    expect((await settled(at('a').read('cart'))).value).toBeUndefined();
  });
});

describe.each(['quorum', 'multi-primary'] as const)('a write with a context in the mode %s', (mode) => {
  it.each(['a', 'b'])('keeps a change that its writer did not see, made on %s', async (other) => {
    const { at, settled, runtime, values } = await carts(mode);
    await settled(at('a').write('cart', ['old']));
    await runtime.advance(50);
    const { context } = await settled(at('a').read('cart'));
    await settled(at(other).write('cart', ['tea'], { context }));
    await runtime.advance(50);
    await settled(at('a').write('cart', ['milk'], { context }));
    await runtime.advance(50);
    const both = await settled(at('c').read('cart'));
    expect([both.value, both.siblings.length]).toEqual([['milk', 'tea'], 2]);
    await settled(at('c').write('cart', ['milk'], { context: both.context }));
    await settled(at('c').delete('cart', { context: both.context }));
    await runtime.advance(50);
    expect(await values('cart')).toEqual([['milk'], ['milk'], ['milk']]);
  });

  it('is refused for another key or group, and when it would pile up siblings', async () => {
    const [{ at, settled }, other] = [await carts(mode), await carts(mode)];
    const { context } = await settled(at('a').read('cart'));
    await expect(settled(at('a').write('basket', [], { context }))).rejects.toThrow(
      /INVALID_TOKEN.*another key/,
    );
    await expect(settled(at('a').write('cart', [], { context: 'x' }))).rejects.toMatchObject({
      code: 'INVALID_TOKEN',
    });
    await expect(other.settled(other.at('a').write('cart', [], { context }))).rejects.toThrow(
      /VERSION_CONFLICT.*another group/,
    );
    await settled(Promise.all(Array.from({ length: 100 }, () => at('a').write('cart', [], { context }))));
    await expect(settled(at('a').write('cart', [], { context }))).rejects.toThrow(
      /VERSION_CONFLICT.*100 values/,
    );
    await settled(at('a').update('cart', adding('tea')));
    expect((await settled(at('a').read('cart'))).siblings).toEqual([['tea']]);
  });

  it('is needed for update, which is refused without merge', async () => {
    const { at, settled } = await carts(mode, { merge: undefined }, ['a']);
    await expect(settled(at('a').update('cart', adding('tea')))).rejects.toThrow(/UNSUPPORTED.*`merge`/);
  });
});

it('does not use the number of a sibling twice when its store was set back', async () => {
  const { at, settled, runtime, stores, restart, stop, values } = await carts('multi-primary', {}, [
    'a',
    'b',
  ]);
  const { context } = await settled(at('a').read('cart'));
  await settled(at('a').write('cart', ['first'], { context }));
  await settled(at('a').write('other', []));
  await runtime.advance(50);
  const earlier = await copyOf(stores.get('a') as never);
  await settled(at('a').write('cart', ['second'], { context }));
  await runtime.advance(50);
  // The member forgets how many writes the store had, so only the versions tell.
  await stop('a');
  await restart('b');
  await restart('a', earlier);
  await settled(at('a').write('cart', ['third'], { context }));
  await runtime.advance(20_000);
  expect(await values('cart')).toEqual([1, 2].map(() => ['first', 'second', 'third']));
});

it('takes a context and an expiry on a node that does not own the key', async () => {
  const placement = { pick: (_: string, count: number) => ['b', 'c', 'a'].slice(0, count) };
  const { at, settled, runtime, skews } = await carts('quorum', { n: 2, placement });
  const { context } = await settled(at('a').read('cart'));
  for (const item of ['tea', 'milk'])
    await settled(at('a').write('cart', [item], { context, ttlMs: 60_000 }));
  expect((await settled(at('a').read('cart', { level: 'newest' }))).value).toEqual(['milk', 'tea']);
  skews.set('a', 70_000);
  expect((await settled(at('a').read('cart', { level: 'newest' }))).value).toBeUndefined();
  await runtime.advance(10);
  expect((await settled(at('b').read('cart', { level: 'newest' }))).value).toBeUndefined();
});

it('rejects an update that gets its turn too late with an error of the group', async () => {
  let slowDown = (): Promise<void> => Promise.resolve();
  const store = () => {
    const disk = memoryStore();
    const get = (key: string) => slowDown().then(() => disk.get(key));
    return { ...countingStore({ calls: 0, entries: 0 }, disk), get };
  };
  const { at, settled, runtime } = await dataGroup('causal', { members: ['a'], store });
  const first = at('a').update('count', async () => {
    await sleep(runtime, 99.75);
    slowDown = () => sleep(runtime, 0.5);
    throw new Error('left alone');
  });
  const second = at('a').update('count', () => 1, { timeoutMs: 100 });
  await expect(settled(first)).rejects.toThrow('left alone');
  await expect(settled(second)).rejects.toThrow(/DEADLINE_EXCEEDED.*nothing was written/);
  await expect(second).rejects.toBeInstanceOf(ReplicationError);
  await expect(second).rejects.not.toHaveProperty('cause');
});

it.each(['primary', 'causal', 'consensus'] as const)(
  'rejects an update that other writes keep from finishing as a timeout: %s',
  async (mode) => {
    const { at, settled, runtime, values } = await dataGroup(mode);
    let tries = 0;
    const overtaken = async (): Promise<string> => {
      await at('b').write('count', ++tries);
      await sleep(runtime, 400);
      return 'late';
    };
    await expect(settled(at('a').update('count', overtaken, { timeoutMs: 1_000 }))).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
      definite: true,
      cause: { code: 'VERSION_CONFLICT' },
    });
    await runtime.advance(1_000);
    expect(await values('count')).toEqual([3, 3, 3]);
  },
);

it('refuses an update in a causal group while the home of its key is away', async () => {
  const { at, settled, isolate, runtime, members } = await carts('causal');
  for (const id of members) isolate(id);
  await runtime.advance(100);
  const outcomes = await settled(Promise.allSettled(members.map((id) => at(id).update('cart', adding(id)))));
  const codes = outcomes.map((one) =>
    one.status === 'rejected' ? (one.reason as { code: string }).code : 'done',
  );
  expect(codes.sort()).toEqual(['NOT_CONFIRMED', 'NOT_CONFIRMED', 'done']);
});

it.each(['primary', 'causal', 'consensus'] as const)('refuses a context in the mode %s', async (mode) => {
  const { at, settled } = await carts(mode, {}, ['a']);
  await expect(settled(at('a').write('cart', [], { context: 'x' }))).rejects.toThrow(
    /UNSUPPORTED.*`context`/,
  );
});
