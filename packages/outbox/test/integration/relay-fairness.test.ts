// @tier slow
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('fair shares of topics, on %s', (dialect) => {
  const { publish, relay } = useRelaysOn(dialect);

  it('a healthy topic starts beside more hanging keys than fit in flight, without waiting for a time-out', async () => {
    await publish(
      ...Array.from({ length: 400 }, (_, n) => ({ topic: 'webhook', key: `partner-${n}`, payload: n })),
    );
    const runtime = createVirtualRuntime();
    let hanging = 0;
    const mailed: unknown[] = [];
    const one = relay({
      runtime,
      leaseMs: 3_600_000,
      batchSize: 50,
      maxInFlight: 200,
      publishTimeoutMs: 3_600_000,
      publish: {
        webhook: () => (hanging++, new Promise(() => {})),
        mail: ({ payload }) => void mailed.push(payload),
      },
    });
    await one.start();
    await expect.poll(() => runtime.advance(1_000).then(() => hanging), { interval: 5 }).toBe(16);

    await publish({ topic: 'mail', key: 'user', payload: 'welcome' });
    await expect
      .poll(() => (one.wake(), runtime.advance(100).then(() => mailed)), { interval: 20 })
      .toEqual(['welcome']);
    expect([hanging, one.status().inFlight < 200]).toEqual([16, true]);
    const closed = one.close({ drainMs: 0 });
    await runtime.advance(1);
    await closed;
  });
});
