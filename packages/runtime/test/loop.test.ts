import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { type LoopOptions, settleWithin, startLoop, withDeadline } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';

const never = new Promise<never>(() => {});

function setUp(turn: LoopOptions['turn'], more: Partial<LoopOptions> = {}) {
  const runtime = createVirtualRuntime();
  const reports: unknown[] = [];
  const turns: number[] = [];
  const loop = startLoop({
    runtime,
    what: 'polling',
    turnTimeoutMs: 1_000,
    backoff: { minMs: 100, maxMs: 400, jitter: 'none' },
    report: (error) => void reports.push(error),
    turn: (given) => (turns.push(runtime.monotonic()), turn(given)),
    ...more,
  });
  return { runtime, loop, reports, turns };
}

describe('the background loop', () => {
  it.each(['returns 0', 'wakes itself'])('lets timers run while each turn %s', async (how) => {
    const MOST = 2_000_000;
    const ended = deferred<number>();
    let turns = 0;
    const loop = startLoop({
      runtime: systemRuntime,
      what: 'working without I/O',
      turnTimeoutMs: 60_000,
      report: ended.reject,
      turn() {
        if (++turns === MOST) return Promise.resolve(Infinity);
        if (how === 'wakes itself') loop.wake();
        return Promise.resolve(how === 'returns 0' ? 0 : Infinity);
      },
    });
    systemRuntime.setTimer(0, () => ended.resolve(turns), { keepAlive: true });
    expect(await ended.promise).toBeLessThan(MOST);
    await loop.stop(0);
  });

  it('waits as long as a turn says, and less when it is woken', async () => {
    const { runtime, loop, turns } = setUp(() => Promise.resolve(500));
    await runtime.advance(700);
    loop.wake();
    await runtime.advance(100);
    loop.wake(50);
    await runtime.advance(600);
    expect(turns).toEqual([0, 500, 700, 850, 1_350]);
  });

  it('reports one failure once, and returns to its pace', async () => {
    let count = 0;
    const hiccup = new Error('one hiccup');
    const { runtime, loop, reports, turns } = setUp(() =>
      ++count === 1 ? Promise.reject(hiccup) : Promise.resolve(500),
    );
    await runtime.advance(1_200);
    expect(reports).toEqual([hiccup]);
    expect(turns).toEqual([0, 100, 600, 1_100]);
    expect(loop.health()).toMatchObject({ status: 'working', lastError: hiccup });
  });

  it('backs off however often it is woken, and is degraded, then stalled', async () => {
    const { runtime, loop, turns } = setUp(() => Promise.reject(new Error('down')), {
      stalledAfterMs: 2_000,
    });
    const begun = runtime.now();
    for (let n = 0; n < 12; n++) {
      await runtime.advance(100);
      loop.wake();
    }
    expect(turns).toEqual([0, 100, 300, 700, 1_100]);
    expect(loop.health()).toMatchObject({ status: 'degraded', sinceMs: begun });
    await runtime.advance(1_000);
    expect(loop.health()).toMatchObject({ status: 'stalled', sinceMs: begun + 2_000 });
  });

  it('abandons a turn that hangs at its deadline, and gives the next a signal of its own', async () => {
    const signals: AbortSignal[] = [];
    const { runtime, reports, turns } = setUp(({ signal }) =>
      signals.push(signal) === 1 ? never : Promise.resolve(Infinity),
    );
    await runtime.advance(5_000);
    expect(reports).toMatchObject([{ code: 'DEADLINE_EXCEEDED' }]);
    expect(turns).toEqual([0, 1_100]);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
  });

  it('lets a long turn run while it makes progress, and ignores the progress of an abandoned one', async () => {
    const beats: (() => void)[] = [];
    const { runtime, loop, reports } = setUp(({ progress }) => (beats.push(progress), never));
    for (let n = 0; n < 5; n++) {
      await runtime.advance(900);
      beats[0]?.();
    }
    expect(reports).toEqual([]);
    await runtime.advance(1_200);
    beats[0]?.();
    expect(reports).toHaveLength(1);
    expect(loop.health().status).toBe('degraded');
  });

  it('extends the deadline of a turn without ending a failure', async () => {
    let extendLast = (): void => undefined;
    const { runtime, loop, reports } = setUp(({ extend }) => ((extendLast = extend), never));
    await runtime.advance(1_200);
    for (let n = 0; n < 5; n++) {
      extendLast();
      await runtime.advance(900);
    }
    expect(reports).toHaveLength(1);
    expect(loop.health().status).toBe('degraded');
  });

  it('stops within drainMs although its turn hangs, reports nothing, and leaves no timer', async () => {
    let given: AbortSignal | undefined;
    const { runtime, loop, reports } = setUp(({ signal }) => ((given = signal), never));
    await runtime.advance(1);
    const stopped = loop.stop(300).then(() => runtime.monotonic());
    await runtime.advance(400);
    expect(await stopped).toBe(301);
    expect([given?.aborted, reports, runtime.pendingTimers, loop.health().status]).toEqual([
      true,
      [],
      0,
      'stalled',
    ]);
  });

  it('lets a turn finish that ends within drainMs', async () => {
    const finish = deferred<number>();
    let given: AbortSignal | undefined;
    const { runtime, loop, turns } = setUp(({ signal }) => ((given = signal), finish.promise));
    await runtime.advance(1);
    const stopped = loop.stop(300);
    finish.resolve(0);
    await stopped;
    expect([given?.aborted, turns, runtime.pendingTimers]).toEqual([false, [0], 0]);
  });
});

it('bounded waits end at their deadline, also if the work ignores its signal', async () => {
  const runtime = createVirtualRuntime();
  const results = Promise.allSettled([
    withDeadline(runtime, { timeoutMs: 100, what: 'reading' }, () => never),
    settleWithin(runtime, 100, never),
    settleWithin(
      runtime,
      100,
      sleep(runtime, 50).then(() => Promise.reject(new Error('early'))),
    ),
  ]);
  await runtime.advance(100);
  expect(await results).toMatchObject([
    { reason: { code: 'DEADLINE_EXCEEDED' } },
    { value: false },
    { value: true },
  ]);
  expect(runtime.pendingTimers).toBe(0);
});
