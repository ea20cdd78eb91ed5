import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

/** Locks whose backend can fall silent. */
function world() {
  const runtime = createVirtualRuntime();
  const inner = memoryBackend({ runtime });
  const state = { isSilent: false, calls: 0, closeSignal: undefined as AbortSignal | undefined };
  const send = <T>(call: () => Promise<T>): Promise<T> => {
    state.calls++;
    return state.isSilent ? new Promise(() => undefined) : call();
  };
  const backend: LockBackend = {
    name: 'silent',
    capabilities: inner.capabilities,
    silenceAdvice: 'set someTimeout',
    claim: (...args) => send(() => inner.claim(...args)),
    renew: (...args) => send(() => inner.renew(...args)),
    release: (...args) => send(() => inner.release(...args)),
    ping: () => send(() => Promise.resolve()),
    close(call) {
      state.closeSignal = call?.signal;
      return send(() => inner.close());
    },
  };
  const locks = createLocks(backend, { runtime, leaseMs: 3_000, attempts: 1, onError: () => undefined });
  return { runtime, state, locks };
}

it('health follows the backend, and recovers although nobody takes a lock', async () => {
  const { runtime, state, locks } = world();
  expect(locks.health().status).toBe('working');
  state.isSilent = true;
  const failure = locks.acquire('a').catch((error: unknown) => error);
  await runtime.advance(1_001);
  expect(String(await failure)).toMatch(/within 1000 ms; set someTimeout$/);
  expect(locks.health()).toMatchObject({ status: 'degraded', lastError: { code: 'LOCK_BACKEND' } });
  await runtime.advance(30_000);
  expect(locks.health().status).toBe('stalled');

  state.isSilent = false;
  await runtime.advance(2_100);
  expect(locks.health().status).toBe('working');
  const { calls } = state;
  await runtime.advance(60_000);
  expect(state.calls).toBe(calls);
  await locks.close();
  expect(locks.health().status).toBe('stalled');
});

it('a lock that is taken is no failure of the backend', async () => {
  const { locks } = world();
  await locks.acquire('a');
  await expect(locks.acquire('a', { waitMs: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  expect(locks.health()).toMatchObject({ status: 'working', lastError: undefined });
  await locks.close();
});

it('close returns within drainMs and a second, and a release in flight still ends', async () => {
  const { runtime, state, locks } = world();
  const lease = await locks.acquire('a', { leaseMs: 30_000 });
  state.isSilent = true;
  const ended: string[] = [];
  lease.release().catch(() => ended.push('release'));
  void locks.close({ drainMs: 200 }).then(() => ended.push('close'));
  await runtime.advance(1_200);
  expect(ended).toEqual(['close']);
  expect(state.closeSignal?.aborted).toBe(true);
  await runtime.advance(10_000);
  expect(ended).toEqual(['close', 'release']);
});
