import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { memoryLockSpace } from '@quorate/distributed-lock/memory';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';

function world() {
  const runtime = createVirtualRuntime();
  const space = memoryLockSpace({ runtime });
  const events: string[] = [];
  const candidate = (name: string) => {
    const inner = space.backend();
    const line = { isDown: false };
    const via = <T>(call: () => Promise<T>): Promise<T> =>
      line.isDown ? Promise.reject(new Error('refused')) : call();
    const backend: LockBackend = {
      ...inner,
      claim: (...args) => via(() => inner.claim(...args)),
      renew: (...args) => via(() => inner.renew(...args)),
      release: (...args) => via(() => inner.release(...args)),
    };
    const errors: string[] = [];
    const locks = createLocks(backend, {
      runtime,
      leaseMs: 3_000,
      onError: ({ message }) => errors.push(message),
    });
    /** Leads until the signal aborts, and then needs `stopMs` to stop. */
    const work = (stopMs: number) => async (signal: AbortSignal) => {
      events.push(`${name} leads`);
      try {
        await sleep(runtime, 1e9, { signal });
      } finally {
        await sleep(runtime, stopMs);
        events.push(`${name} stops`);
      }
    };
    return { locks, line, errors, work, election: locks.election('e') };
  };
  return { runtime, events, a: candidate('a'), b: candidate('b') };
}

describe('lead', () => {
  it('stops its work in an outage, reports the failed campaigns once, and leads again afterwards', async () => {
    const { runtime, events, a } = world();
    const leading = a.election.lead(a.work(0));
    await runtime.advance(100);
    a.line.isDown = true;
    await runtime.advance(120_000);
    expect(events).toEqual(['a leads', 'a stops']);
    expect(a.errors.filter((error) => error.includes('the campaign'))).toHaveLength(1);
    expect(a.errors.filter((error) => error.includes('the work'))).toEqual([]);
    a.line.isDown = false;
    await runtime.advance(2_000);
    expect(events).toEqual(['a leads', 'a stops', 'a leads']);
    await expect(a.election.campaign()).rejects.toThrow('one at a time');
    expect(await a.election.resign()).toBe('released');
    await runtime.advance(10_000);
    await leading;
    expect(events).toHaveLength(4);
  });

  it('reports the failed renewals, then the loss, then one error for the campaigns of each outage', async () => {
    const { runtime, a } = world();
    void a.election.lead(a.work(0));
    for (let outage = 0; outage < 2; outage++) {
      await runtime.advance(5_000);
      expect(a.errors).toEqual([]);
      a.line.isDown = true;
      await runtime.advance(120_000);
      const errors = a.errors.splice(0);
      expect(errors.splice(-2)).toEqual([
        expect.stringContaining('the lock "e" was lost'),
        expect.stringContaining('the campaign for "e" failed'),
      ]);
      expect(errors).not.toEqual([]);
      for (const error of errors) expect(error).toContain('the lock "e" could not be renewed');
      a.line.isDown = false;
    }
  });

  it.each(['signal', 'close'])('keeps the lock after its %s until the work has returned', async (how) => {
    const { runtime, events, a, b } = world();
    const stop = new AbortController();
    const leading = a.election.lead(a.work(4_000), { signal: stop.signal });
    await runtime.advance(100);
    void b.election.lead(b.work(0));
    if (how === 'signal') stop.abort();
    else void a.locks.close();
    await runtime.advance(4_500);
    await leading;
    expect([events, a.errors]).toEqual([['a leads', 'a stops', 'b leads'], []]);
  });

  it('goes on leading when the work returns early', async () => {
    const { runtime, events, a, b } = world();
    const signals: AbortSignal[] = [];
    void a.election.lead((signal) => signals.push(signal));
    void b.election.lead(b.work(0));
    await runtime.advance(20_000);
    expect([events, signals.map(({ aborted }) => aborted)]).toEqual([[], [false]]);
    await a.election.resign();
    expect(signals[0]?.aborted).toBe(true);
  });

  it('reports work that throws, lets another candidate lead, and campaigns again', async () => {
    const { runtime, events, a, b } = world();
    const signals: AbortSignal[] = [];
    void a.election.lead((signal) => {
      if (signals.push(signal) === 1) throw new Error('a bug');
    });
    void b.election.lead(b.work(0));
    await runtime.advance(5_000);
    expect([events, a.errors, signals[0]?.aborted]).toEqual([
      ['b leads'],
      [expect.stringContaining('a bug')],
      true,
    ]);
    await b.election.resign();
    await runtime.advance(100);
    expect(signals).toHaveLength(2);
  });

  it('refuses work that is no function', async () => {
    await expect(world().a.election.lead(undefined as never)).rejects.toThrow('INVALID_OPTION: work');
  });
});
