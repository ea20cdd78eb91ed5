import { createLocks, type Lease, readOwner } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { deferred } from '@quorate/runtime';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';

describe('lend', () => {
  it('gives the lease to the code inside, which cannot release it, and to no other code', async () => {
    await using locks = createLocks(memoryBackend());
    const lease = await locks.acquire('report');
    const mayEnd = deferred();
    const lent = locks.lend(lease, async () => {
      const borrowed = [await locks.acquire('report'), await locks.tryAcquire('report')];
      for (const one of borrowed) expect(await one?.release()).toBe('released');
      await using other = await locks.acquire('other');
      expect(other.key).toBe('other');
      await mayEnd.promise;
      return await locks.using('report', { waitMs: 0 }, (_, { owner }) => [
        owner,
        ...borrowed.map((one) => one?.owner),
      ]);
    });
    expect(await locks.tryAcquire('report')).toBeUndefined();
    mayEnd.resolve();
    expect(await lent).toEqual([lease.owner, lease.owner, lease.owner]);
    expect(lease.held).toBe(true);
  });

  it('waits for a using that the work has left behind, and lends nothing after its end', async () => {
    await using locks = createLocks(memoryBackend());
    const [lease, other] = [await locks.acquire('report'), await locks.acquire('other')];
    const [mayEnd, afterwards] = [deferred(), deferred()];
    const longer = locks.lend(other, () => afterwards.promise);
    let late: Promise<Lease | undefined> | undefined;
    const lent = locks.lend(lease, () => {
      void locks.using('report', () => mayEnd.promise);
      late = afterwards.promise.then(() => locks.tryAcquire('report'));
      return 'ended';
    });
    expect(await Promise.race([lent, nextTurn('waiting')])).toBe('waiting');
    mayEnd.resolve();
    expect(await lent).toBe('ended');
    afterwards.resolve();
    expect(await late).toBeUndefined();
    await longer;
  });
});

it('readOwner tells the client of a holder, and whether it gave atLeastMs', async () => {
  await using named = createLocks(memoryBackend(), { client: 'eu~web-1' });
  await using unnamed = createLocks(memoryBackend());
  await named.acquire('tick', { atLeastMs: 1 });
  const { holders } = await named.inspect('tick');
  expect(holders.map(({ owner }) => readOwner(owner))).toEqual([{ client: 'eu~web-1', hasAtLeastMs: true }]);
  expect(readOwner((await unnamed.acquire('plain')).owner)).toEqual({
    client: undefined,
    hasAtLeastMs: false,
  });
});
