import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type Bucket, type BucketState, Limiter, type LimitStore, Permit } from '@quorate/sql/internal';
import { describe, expect, it } from 'vitest';

const ONE: Bucket = { id: 'gpu', limit: 1, perMs: 0, isKeyed: false };

function stage() {
  const runtime = createVirtualRuntime();
  const states = new Map<string, BucketState>();
  const line = { transactions: 0, isSilent: false };
  const store: LimitStore = {
    prune: () => Promise.resolve(false),
    change(_ids, clock, change) {
      line.transactions++;
      if (line.isSilent) return new Promise(() => undefined);
      return Promise.resolve(change({ states, now: runtime.now(), askedAt: clock() }));
    },
  };
  const limiter = new Limiter({ store, runtime, leaseMs: 30_000, report: () => undefined });
  const take = async (...buckets: Bucket[]) =>
    (await limiter.take([buckets])).find((one) => one instanceof Permit);
  const run = (permit: Permit | undefined) =>
    Promise.all([permit?.run(() => sleep(runtime, 10).then(() => 1)), runtime.advance(10)]).then(
      ([runs = 0]) => runs,
    );
  const held = () =>
    [...states.values()].flatMap(({ holders }) => holders).reduce((sum, { count }) => sum + count, 0);
  return { runtime, line, limiter, take, run, held };
}

describe('the slot of work that has returned', () => {
  it('serves 100 runs in a second with four transactions', async () => {
    const { line, take, run } = stage();
    for (let n = 0; n < 100; n++) expect(await run(await take(ONE))).toBe(1);
    expect(line.transactions).toBe(4);
  });

  it('goes to one run, of the same key', async () => {
    const { limiter, take, run } = stage();
    await run(await take(ONE));
    expect(limiter.passOn([{ ...ONE, id: 'other' }])).toBeUndefined();
    expect(limiter.passOn([ONE])).toBeInstanceOf(Permit);
    expect(limiter.passOn([ONE])).toBeUndefined();
  });

  it('goes back with the request for another key', async () => {
    const { take, run, held } = stage();
    await run(await take({ ...ONE, id: 'ann', isKeyed: true }));
    await take({ ...ONE, id: 'bob', isKeyed: true });
    expect(held()).toBe(1);
  });

  it('is passed on for half a second while the database is silent', async () => {
    const { line, limiter, take, run } = stage();
    let runs = await run(await take(ONE));
    line.isSilent = true;
    for (let n = 0; n < 100; n++) runs += await run(limiter.passOn([ONE]));
    expect(runs).toBe(50);
  });

  it('never spares a permit of a rate', async () => {
    const { take, run } = stage();
    let runs = 0;
    for (let n = 0; n < 10; n++)
      runs += await run(await take(ONE, { ...ONE, id: 'rate', limit: 3, perMs: 1_000 }));
    expect(runs).toBe(3);
  });

  it('is not passed on beyond a lowered limit', async () => {
    const { take, run } = stage();
    await take({ ...ONE, limit: 2 });
    await run(await take({ ...ONE, limit: 2 }));
    expect(await take(ONE)).toBeUndefined();
  });

  it.each(['idle', 'flush', 'close'] as const)('goes back to the database: %s', async (end) => {
    const { runtime, limiter, take, run, held } = stage();
    await run(await take(ONE));
    expect(held()).toBe(1);
    await (end === 'idle' ? runtime.advance(20) : limiter[end]());
    expect([held(), limiter.passOn([ONE])]).toEqual([0, undefined]);
  });
});

it('does not pass on the slot of work that was given up while it runs', async () => {
  const { runtime, limiter, take } = stage();
  const permit = await take(ONE);
  void permit?.run(() => sleep(runtime, 10));
  expect(limiter.passOn([ONE])).toBeUndefined();
  permit?.release();
  expect(limiter.passOn([ONE])).toBeUndefined();
  await runtime.advance(10);
  expect(limiter.passOn([ONE])).toBeUndefined();
});
