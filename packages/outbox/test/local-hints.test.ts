import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { LOCAL_HINT } from '@quorate/sql/internal';
import { expect, it } from 'vitest';
import { WakeUps } from '../src/relay/reading/wake-ups.js';

async function listening() {
  const runtime = createVirtualRuntime({ seed: 1 });
  const seen = { wakes: 0, onHint: undefined as ((hint: string) => void) | undefined };
  const subscribe = (_channel: string, { onHint }: Pick<typeof seen, 'onHint'>) => {
    seen.onHint = onHint;
    return () => Promise.resolve();
  };
  const wakeUps = new WakeUps(
    { runtime, leaseMs: 10_000, pollMs: 1_000, sleepAfterMs: Infinity, listensItself: true } as never,
    { channel: 'outbox', sharedListener: { restMs: 5_000, subscribe } } as never,
    () => seen.wakes++,
  );
  await wakeUps.listen();
  /** Resolves with the number of commits that have woken the relay. */
  async function commit(count: number, everyMs: number): Promise<number> {
    const before = seen.wakes;
    for (let at = 0; at < count; at++) {
      seen.onHint?.(LOCAL_HINT);
      await runtime.advance(everyMs);
    }
    return seen.wakes - before;
  }
  return { runtime, wakeUps, commit };
}

it('wakes a relay for each commit of its pool, and for none while they stay too many', async () => {
  const { runtime, commit } = await listening();
  expect(await commit(400, 5)).toBe(400);
  await commit(1_000, 1);
  expect(await commit(3_000, 1)).toBe(0);
  await runtime.advance(1_000);
  expect(await commit(10, 5)).toBe(10);
});

it('wakes a relay whose pages have become empty, also among many commits', async () => {
  const { wakeUps, commit } = await listening();
  await commit(1_000, 1);
  wakeUps.pauseAfter(0);
  expect(await commit(10, 1)).toBe(1);
});
