import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { QueueWatch } from '../src/sql/queue-watch.js';

const claim = (owner: string, fence: number) => [owner, 0, 1, 1, 30_000, 1e15, fence, 0, ''];
const stateOf = (holder: string, ...queue: string[]): string =>
  JSON.stringify([1, [claim(holder, 1)], queue.map((owner) => claim(owner, 0))]);

function watching(state: string) {
  const runtime = createVirtualRuntime();
  const row = { state, reads: 0, told: 0, isDown: false };
  const watches = new Map([['me', { changed: () => (row.told += 1), lost: () => undefined }]]);
  const watch = new QueueWatch('key', watches, runtime, () => {
    row.reads++;
    return row.isDown ? Promise.reject(new Error('down')) : Promise.resolve(row.state);
  });
  watch.saw(state);
  return { runtime, row, watch };
}

describe('the claim at the head of a queue', () => {
  it.each([
    [100, 25],
    [3_000, 30],
    [5_000, 50],
    [60_000, 600],
  ])('learns of the end of a hold of %i ms within %i ms', async (heldMs, withinMs) => {
    const { runtime, row } = watching(stateOf('other', 'me'));
    await runtime.advance(heldMs);
    expect(row.told).toBe(0);
    row.state = stateOf('me');
    await runtime.advance(withinMs);
    expect(row.told).toBe(1);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('is quick again once the queue moves, however long it has waited', async () => {
    const { runtime, row, watch } = watching(stateOf('slow', 'other', 'me'));
    await runtime.advance(600_000);
    watch.saw(stateOf('other', 'me'));
    row.state = stateOf('me');
    await runtime.advance(25);
    expect(row.told).toBe(1);
  });

  it('leaves a lock that is held for minutes to its own polls', async () => {
    const { runtime, row } = watching(stateOf('leader', 'me'));
    await runtime.advance(3_600_000);
    expect(row.reads).toBeLessThan(500);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('does not hammer a server that fails', async () => {
    const { runtime, row } = watching(stateOf('other', 'me'));
    row.isDown = true;
    await runtime.advance(10_000);
    expect(row.reads).toBe(1);
  });
});

it('a claim far back in the queue reads less often', async () => {
  const ahead = Array.from({ length: 40 }, (_, at) => `other ${at}`);
  const { runtime, row } = watching(stateOf('holder', ...ahead, 'me'));
  await runtime.advance(1_000);
  expect(row.reads).toBe(4);
});
