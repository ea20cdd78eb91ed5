import { HealthTracker } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it, vi } from 'vitest';

function tracked() {
  const runtime = createVirtualRuntime();
  const told: string[] = [];
  const tracker = new HealthTracker(runtime, { report: ({ message }) => void told.push(message) });
  const shown = () => [tracker.health().status, tracker.health().lastError?.message];
  return { runtime, tracker, told, shown };
}

it('a success of one kind does not hide what a part lacks', async () => {
  const { runtime, tracker, told, shown } = tracked();
  for (let second = 0; second < 30; second++) {
    tracker.lacks('writes', new Error('permission denied'));
    tracker.succeeded();
    expect(shown()).toEqual(['degraded', 'permission denied']);
    await runtime.advance(1_000);
  }
  expect(shown()).toEqual(['stalled', 'permission denied']);
  expect(told).toEqual(['permission denied']);

  tracker.failed(new Error('poll failed'));
  tracker.regains('writes');
  expect(shown()).toEqual(['degraded', 'poll failed']);
  tracker.succeeded();
  expect(tracker.health()).toMatchObject({ status: 'working', sinceMs: runtime.now() });
  tracker.lacks('writes', new Error('again'));
  expect(told).toEqual(['permission denied', 'again']);
});

it('a short lack shows in health and is not reported', async () => {
  const { runtime, tracker, told, shown } = tracked();
  const lack = () => tracker.lacks('leader', new Error('no leader'), { reportAfterMs: 5_000 });
  lack();
  await runtime.advance(4_999);
  lack();
  expect([shown(), told]).toEqual([['degraded', 'no leader'], []]);
  await runtime.advance(1);
  lack();
  expect(told).toEqual(['no leader']);
});

it('a lack that is not declared again lapses', async () => {
  const { runtime, tracker } = tracked();
  const lack = () => tracker.lacks('step', new Error('refused'), { lapsesAfterMs: 10_000 });
  lack();
  await runtime.advance(9_000);
  lack();
  await runtime.advance(9_999);
  expect(tracker.health().status).toBe('degraded');
  await runtime.advance(1);
  expect(tracker.health().status).toBe('working');
});

it('overdue work is reported once, and counts until the last debt of its name is settled', async () => {
  const { runtime, tracker, told, shown } = tracked();
  const owe = () => tracker.owes('handlers', 10_000, () => new Error('a handler hangs'));
  const [first, second, quick] = [owe(), owe(), owe()];
  await runtime.advance(9_999);
  quick.settled();
  expect(shown()).toEqual(['working', undefined]);
  await runtime.advance(1);
  tracker.succeeded();
  expect([shown(), told]).toEqual([['degraded', 'a handler hangs'], ['a handler hangs']]);
  first.settled();
  first.settled();
  expect(tracker.health().status).toBe('degraded');
  second.settled();
  second.progressed();
  await runtime.advance(60_000);
  expect(tracker.health().status).toBe('working');
});

it('work that progresses is never overdue, however long it takes', async () => {
  const { runtime, tracker, told } = tracked();
  const debt = tracker.owes('load', 10_000, () => new Error('the load waits'));
  for (let page = 0; page < 100; page++) {
    await runtime.advance(9_000);
    debt.progressed();
  }
  expect(told).toEqual([]);
  await runtime.advance(10_000);
  expect(tracker.health().status).toBe('degraded');
  debt.progressed();
  expect(tracker.health().status).toBe('working');
});

it('a position that stands still is overdue, and one that moves or owes nothing is not', async () => {
  const { runtime, tracker, told } = tracked();
  const at = tracker.follows('entries', 10_000, () => new Error('the log stands still'));
  for (const position of [undefined, undefined, 1, 2, 3, undefined, 3]) {
    at(position);
    await runtime.advance(9_000);
  }
  at(3);
  expect(told).toEqual([]);
  await runtime.advance(1_000);
  expect([tracker.health().status, told]).toEqual(['degraded', ['the log stands still']]);
  at(4);
  expect(tracker.health().status).toBe('working');
});

it('a part that is idle or stopped sets no timer, and a stopped one owes nothing', async () => {
  const { runtime, tracker, told, shown } = tracked();
  const setTimer = vi.spyOn(runtime, 'setTimer');
  tracker.succeeded();
  tracker.regains('writes');
  expect(setTimer).not.toHaveBeenCalled();

  const debt = tracker.owes('handlers', 10_000, () => new Error('a handler hangs'));
  tracker.stopped(new Error('closed'));
  debt.progressed();
  tracker.owes('handlers', 10_000, () => new Error('a late handler hangs'));
  await runtime.advance(60_000);
  expect([shown(), told, setTimer.mock.calls.length]).toEqual([['stalled', 'closed'], [], 1]);
});
