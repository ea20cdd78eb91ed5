import {
  createLocks,
  type Lease,
  type LeaseSet,
  type Locks,
  type LocksOptions,
} from '@quorate/distributed-lock';
import { memoryLockSpace } from '@quorate/distributed-lock/memory';
import { abortKind, errorCode, sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, expectTypeOf, it, vi } from 'vitest';

function stage(options: LocksOptions = {}) {
  const runtime = createVirtualRuntime();
  const space = memoryLockSpace({ runtime });
  const [backend, errors] = [space.backend(), [] as string[]];
  const locks = createLocks(backend, { runtime, onError: ({ message }) => errors.push(message), ...options });
  const others = createLocks(space.backend(), { runtime });
  const holders = () =>
    Promise.all(['a', 'b'].map(async (key) => (await others.inspect(key)).holders.length));
  return { runtime, backend, locks, others, holders, errors };
}

it('holds each key once, and releases all after a result or an error', async () => {
  const { locks, holders } = stage();
  const seen = await locks.using(['b', 'a', 'b'], async (_, set) => {
    expectTypeOf(set).toEqualTypeOf<LeaseSet>();
    return [...set.leases.keys(), ...(await holders())];
  });
  expect([seen, await holders()]).toEqual([
    ['a', 'b', 1, 1],
    [0, 0],
  ]);
  const error = new Error('sold out');
  await expect(locks.using(new Set(['a', 'b']), () => Promise.reject(error))).rejects.toBe(error);
  expect(await holders()).toEqual([0, 0]);
  await locks.using('a', {}, (_, lease) => expectTypeOf(lease).toEqualTypeOf<Lease>());
  expectTypeOf<Parameters<Locks['using']>[0]>().toEqualTypeOf<string>();
});

it('callers with opposite orders take turns', async () => {
  const { runtime, locks, others } = stage();
  let count = 0;
  const add = async () => {
    const read = count;
    await sleep(runtime, 10);
    count = read + 1;
  };
  await Promise.all([locks.using(['a', 'b'], add), others.using(['b', 'a'], add), runtime.advance(1_000)]);
  expect(count).toBe(2);
});

it.each([
  ['the work has returned', 3_000, 20_000],
  ['drainMs is over', 20_000, 3_000],
])('a close keeps and renews the locks until %s', async (_, workMs, drainMs) => {
  const { runtime, locks, holders } = stage({ leaseMs: 1_000 });
  const seen: unknown[] = [];
  const work = locks
    .using(['a', 'b'], async (signal) => {
      await sleep(runtime, 10);
      seen.push(abortKind(signal), await locks.using(['c', 'd'], () => 'cleaned up'));
      await sleep(runtime, workMs);
    })
    .catch(errorCode);
  await runtime.advance(1);
  const closed = locks.close({ drainMs });
  await runtime.advance(2_900);
  expect(await holders()).toEqual([1, 1]);
  await runtime.advance(200);
  expect(await holders()).toEqual([0, 0]);
  await Promise.all([closed, runtime.advance(20_000)]);
  expect([...seen, await work]).toEqual(['shutdown', 'cleaned up', 'LOCK_CLOSED']);
});

it.each(['LOCK_TIMEOUT', 'LOCK_ABORTED', 'LOCK_CLOSED'])(
  'holds nothing after %s at the second key',
  async (code) => {
    const { runtime, locks, others, holders } = stage();
    const [work, abort] = [vi.fn(), new AbortController()];
    await others.acquire('b');
    const call = locks.using(['a', 'b'], { waitMs: 100, signal: abort.signal }, work).catch(errorCode);
    await runtime.advance(10);
    if (code === 'LOCK_ABORTED') abort.abort();
    await Promise.all([code === 'LOCK_CLOSED' && locks.close(), runtime.advance(1_000)]);
    expect([await call, await holders(), work.mock.calls]).toEqual([code, [0, 1], []]);
  },
);

it.each([
  [10, 'done'],
  [2_000, 'LOCK_LOST'],
])('reports a failed release, which hides no loss: work of %i ms gives %s', async (workMs, expected) => {
  const { runtime, backend, locks, errors } = stage({ leaseMs: 1_000, renew: false });
  const release = backend.release.bind(backend);
  backend.release = (claim, call) =>
    claim.key === 'b' ? Promise.reject(new Error('down')) : release(claim, call);
  const call = locks
    .using(['a', 'b'], async (signal, { leases }) => {
      await leases.get('b')?.extend(10_000);
      await sleep(runtime, workMs);
      expect(signal.aborted).toBe(expected === 'LOCK_LOST');
      return 'done';
    })
    .catch(errorCode);
  await runtime.advance(20_000);
  expect(await call).toBe(expected);
  expect(errors.filter((one) => one.includes('could not be released'))).toHaveLength(1);
});

it('borrows a key that is lent, and the loan waits for it', async () => {
  const { runtime, locks, holders } = stage();
  let inside: unknown;
  const work = async () => (inside = await sleep(runtime, 100).then(holders));
  const loan = locks
    .lend(await locks.acquire('b'), () => void locks.using(['a', 'b'], work))
    .then(() => inside);
  await runtime.advance(1_000);
  expect(await loan).toEqual([1, 1]);
  expect(await holders()).toEqual([0, 1]);
});

it('runs the work of an empty list until the close, and refuses invalid arguments', async () => {
  const { locks, holders } = stage();
  expect(await locks.using([], (signal, { leases }) => [signal.aborted, leases.size])).toEqual([false, 0]);
  await expect(locks.acquireAll([])).rejects.toThrow('at least one key');
  await expect(locks.using(['a', ''], () => 1)).rejects.toMatchObject({ option: 'key' });
  await expect(locks.using(['a'], {} as never)).rejects.toMatchObject({ option: 'work' });
  expect(await holders()).toEqual([0, 0]);
  await locks.close();
  await expect(locks.using([], () => 1)).rejects.toMatchObject({ code: 'LOCK_CLOSED' });
});
