import { createOutbox, createRelay, type OutgoingMessage } from '@quorate/outbox';
import { sleep } from '@quorate/runtime';
import { describe, expect, it, onTestFinished } from 'vitest';
import { virtualDatabase, withLatency } from './fuzz/virtual-database.js';

const many = (length: number, more: Partial<OutgoingMessage> = {}): OutgoingMessage[] =>
  Array.from({ length }, () => ({ topic: 'mail', payload: 'ordinary', ...more }));

async function stage() {
  const world = await virtualDatabase(Date.UTC(2027, 0, 1));
  onTestFinished(() => world[Symbol.dispose]());
  const { runtime, db } = world;
  const outbox = createOutbox({ runtime });
  return {
    ...world,
    publish: (messages: OutgoingMessage[]) => db.transaction((tx) => outbox.publish(tx, messages)),
    start: async (handle: (message: { payload: unknown }) => unknown) => {
      // A round trip takes 2 ms.
      const line = withLatency(world.client({ isCut: false, losesAnswer: false }), runtime, () => 1);
      const relay = createRelay({ db: line, runtime, publish: { mail: { handle, concurrency: 1 } } });
      await Promise.all([relay.start(), runtime.advance(20)]);
    },
  };
}

describe('a backlog under a concurrency of 1', () => {
  it('waits only for the two statements of a page between two handlers', async () => {
    const { runtime, publish, start, statements } = await stage();
    const starts: number[] = [];
    await publish(many(100));
    await start(() => void starts.push(runtime.monotonic()));
    await runtime.runUntil(() => starts.length === 100, 10_000);
    const trips = starts.slice(1).map((at, n) => (at - Number(starts[n])) / 2);
    expect(trips.sort((a, b) => a - b)[75]).toBe(2);
    expect(statements.filter((text) => text.includes('quorate_limit')).length).toBeLessThan(15);
  });

  it.each(['a', 'b', 'c', 'd'])('lets an urgent message pass from the partition of key %s', async (key) => {
    const { runtime, publish, start } = await stage();
    const seen: unknown[] = [];
    await publish([...many(5, { key: 'first' }), ...many(5, { key: 'second' })]);
    await start(async ({ payload }) => {
      await sleep(runtime, 50);
      if (seen.push(payload) === 3) await publish(many(1, { key, payload: 'urgent', priority: 'high' }));
    });
    await runtime.runUntil(() => seen.length === 11, 10_000);
    expect(seen.indexOf('urgent')).toBe(3);
  });

  it('is shared by three relays', async () => {
    const { runtime, publish, start } = await stage();
    const load = { now: 0, most: 0 };
    const ranOn: number[] = [];
    for (const index of [0, 1, 2])
      await start(async () => {
        load.most = Math.max(load.most, ++load.now);
        await sleep(runtime, 100);
        load.now--;
        ranOn.push(index);
      });
    await runtime.advance(10_000);
    await publish(many(400));
    await runtime.runUntil(() => ranOn.length === 40, 10_000);
    expect([load.most, new Set(ranOn.slice(20)).size]).toEqual([1, 3]);
  });
});
