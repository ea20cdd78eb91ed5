import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlDatabase } from '@quorate/sql';
import { describe, expect, it, vi } from 'vitest';
import { WakeUps } from '../src/relay/reading/wake-ups.js';
import { sqlChangeFeed } from '../src/relay/stores/sql-change-feed.js';

/** The decisions alone. integration/own-listener.test.ts runs the statements and the listener on a server. */
async function stage(restMs = 5_000) {
  const wake = vi.fn();
  const runtime = createVirtualRuntime();
  const sent: string[] = [];
  const query = (text: string) => {
    sent.push(text.includes('-infinity') ? 'off' : 'ask');
    return Promise.resolve({ rows: [{ allowed: 1 }] });
  };
  const link: { hear?: (payload: string) => void; lose?: () => void } = {};
  const wakeUps = new WakeUps(
    {
      runtime,
      failures: { error: (_, error) => expect.unreachable(String(error)) },
      leaseMs: 10_000,
      pollMs: 200,
      listener: undefined,
      sleepAfterMs: Infinity,
      listensItself: true,
    },
    {
      ...sqlChangeFeed({ query } as unknown as SqlDatabase),
      sharedListener: {
        restMs,
        deliver: (_channel, hint) => hint,
        subscribe(_channel, { onHint, onListening }) {
          Object.assign(link, { hear: onHint, lose: () => onListening(false) });
          onListening(true);
          return () => Promise.resolve();
        },
      },
    },
    wake,
  );
  await wakeUps.listen();
  const idleFor = async (ms: number) => {
    const pauses: number[] = [];
    for (const end = runtime.now() + ms; runtime.now() < end;) {
      pauses.push(wakeUps.pauseAfter(0));
      await runtime.advance(pauses.at(-1) ?? 0);
    }
    return pauses;
  };
  return { runtime, wakeUps, sent, link, idleFor, wake };
}

describe('the wake-ups of a relay', () => {
  it('ask once for notifications, and then poll less and less often', async () => {
    const { sent, idleFor } = await stage();
    expect(Math.max(...(await idleFor(800)))).toBe(200);
    await idleFor(30_000);
    expect(await idleFor(30_000)).toEqual(Array(6).fill(5_000));
    expect(sent).toEqual(['ask']);
  });

  it('never ask while messages keep coming', async () => {
    const { runtime, wakeUps, sent } = await stage();
    for (let n = 0; n < 1_000; n++) await runtime.advance(wakeUps.pauseAfter(n % 2));
    expect(sent).toEqual([]);
  });

  it('turn notifications off when many come, and ask again after a rest', async () => {
    const { wakeUps, sent, link, idleFor } = await stage();
    await idleFor(1_000);
    for (let n = 0; n < 100; n++) link.hear?.('');
    expect([sent, wakeUps.wantsNotifications]).toEqual([['ask', 'off'], false]);
    await idleFor(1_500);
    expect(sent).toEqual(['ask', 'off']);
    await idleFor(1_000);
    expect([sent, wakeUps.wantsNotifications]).toEqual([['ask', 'off', 'ask'], true]);
  });

  it('poll for a commit that is near, until a message has come', async () => {
    const { runtime, wakeUps, link, idleFor, wake } = await stage();
    await idleFor(60_000);
    wake.mockClear();
    link.hear?.('soon');
    await runtime.advance(25);
    expect(wake).toHaveBeenCalledTimes(8);
    wakeUps.pauseAfter(1);
    await runtime.advance(5_000);
    expect(wake).toHaveBeenCalledTimes(8);
  });

  it('poll once a second for a commit that is late, and give up after half a minute', async () => {
    const { runtime, link, wake } = await stage(60_000);
    link.hear?.('soon');
    await runtime.advance(20_000);
    wake.mockClear();
    await runtime.advance(10_000);
    expect(wake).toHaveBeenCalledTimes(10);
    await runtime.advance(2_000);
    wake.mockClear();
    await runtime.advance(60_000);
    expect(wake).not.toHaveBeenCalled();
  });

  it('let it sleep only among many schemas, and then look once a minute for a message that was missed', async () => {
    const alone = await stage();
    await alone.idleFor(11_000);
    expect(alone.wakeUps.idle.isSleepy).toBe(false);

    const { runtime, wakeUps, idleFor, wake } = await stage(60_000);
    await idleFor(11_000);
    const nextDueMs = vi.fn(() => Promise.resolve(Infinity));
    expect(await wakeUps.idle.sleepMs(nextDueMs)).toBeGreaterThan(3_600_000);
    wake.mockClear();
    await runtime.advance(180_000);
    expect([nextDueMs.mock.calls.length, wake.mock.calls.length]).toEqual([4, 0]);
    nextDueMs.mockResolvedValue(0);
    await runtime.advance(60_000);
    expect(wake).toHaveBeenCalledOnce();
  });

  it.each(['another relay turns them off', 'the connection is lost', 'a retry is due'])(
    'poll as without notifications when %s',
    async (what) => {
      const { wakeUps, link, idleFor } = await stage();
      await idleFor(60_000);
      if (what.includes('off')) link.hear?.('off');
      else if (what.includes('lost')) link.lose?.();
      else wakeUps.stayAlert(2_000);
      expect(Math.max(...(await idleFor(2_000)))).toBe(200);
    },
  );
});
