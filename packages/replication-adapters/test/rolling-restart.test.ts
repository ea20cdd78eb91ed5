// @tier slow
import { errorCode, sleep } from '@quorate/runtime';
import { expect, it, onTestFinished, vi } from 'vitest';
import { lineGroup } from './line-group.js';

const MEMBERS = ['a', 'b', 'c'];

it.each([1, 2, 3])('an orderly rolling restart leaves no outcome unknown (seed %i)', async (seed) => {
  const group = await lineGroup('primary', MEMBERS, seed);
  const { runtime } = group;
  const outcomes = new Map<string, unknown>();
  const done = new AbortController();
  const writers = [...MEMBERS, ...MEMBERS, ...MEMBERS].map(async (id, writer) => {
    for (let count = 0; !done.signal.aborted; count++) {
      const key = `${writer}/${count}`;
      outcomes.set(
        key,
        await group
          .at(id)
          .write(key, 1, { timeoutMs: 30_000 })
          .then(() => 'stored', errorCode),
      );
      await sleep(runtime, 40 * runtime.random());
    }
  });
  for (const id of [...MEMBERS, ...MEMBERS]) {
    await runtime.advance(2_000);
    await group.stop(id);
    await group.start(id);
  }
  done.abort();
  await group.settled(Promise.all(writers));
  await runtime.advance(5_000);
  expect(new Set(outcomes.values())).toEqual(new Set(['stored', 'CLOSED']));
  for (const [key, outcome] of outcomes)
    expect((await group.stores.get('a')?.get(key)) === undefined ? 'CLOSED' : 'stored').toBe(outcome);
});

it.each([
  { drainMs: 100, withinMs: 100 },
  { drainMs: 25_000, withinMs: 5_000 },
])(
  'a replica with drainMs $drainMs waits at most $withinMs ms for a primary that does not answer',
  async ({ drainMs, withinMs }) => {
    const group = await lineGroup('primary', MEMBERS);
    const replica = group.at(group.primary() === 'a' ? 'b' : 'a');
    group.mbit.set(group.primary() ?? '', 1e-9);
    const writing = replica.write('apples', 1, { timeoutMs: 60_000 }).catch(errorCode);
    await group.runtime.advance(10);
    const beganMs = group.runtime.monotonic();
    await group.settled(replica.close({ drainMs }));
    expect(Math.round(group.runtime.monotonic() - beganMs)).toBeLessThanOrEqual(withinMs);
    expect(await writing).toBe('UNKNOWN_OUTCOME');
  },
);

it('closes a primary, and a replica with a write in flight, while the clock stands still', async () => {
  const group = await lineGroup('primary', MEMBERS);
  const primary = group.at(group.primary() ?? '');
  const replica = group.at(group.primary() === 'a' ? 'b' : 'a');
  await group.settled(replica.write('apples', 1));
  await group.runtime.advance(2_000);
  const writing = replica.write('apples', 2).catch(errorCode);
  await group.runtime.advance(1);
  await Promise.all([primary.close(), replica.close()]);
  expect(await group.settled(writing)).toBe('UNKNOWN_OUTCOME');
});

it('a primary asks for at most 50 ms of real time to find that the clock stands still', async () => {
  const group = await lineGroup('primary', MEMBERS);
  await group.settled(group.at(group.primary() === 'a' ? 'b' : 'a').write('apples', 1));
  await group.runtime.advance(2_000);
  const timeout = vi.spyOn(AbortSignal, 'timeout');
  onTestFinished(() => {
    timeout.mockRestore();
  });
  await group.at(group.primary() ?? '').close();
  expect(timeout.mock.calls.map(([ms]) => ms).reduce((sum, ms) => sum + ms)).toBeLessThanOrEqual(50);
});
