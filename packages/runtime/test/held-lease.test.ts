import { validUntilMs } from '@quorate/runtime';
import { holdLease, Lease } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

const never = new Promise<never>(() => {});

function setUp(renew: (count: number) => Promise<boolean>) {
  const runtime = createVirtualRuntime();
  const reports: unknown[] = [];
  const sent: number[] = [];
  const lease = holdLease({
    runtime,
    what: 'the lease',
    leaseMs: 9_000,
    sentAtMs: 0,
    report: (error) => void reports.push(error),
    renew: () => renew(sent.push(runtime.monotonic())),
  });
  const lostAt = new Promise((resolve) =>
    lease.signal.addEventListener('abort', () => resolve(runtime.monotonic())),
  );
  return { runtime, lease, reports, sent, lostAt };
}

it('a lease is renewed after each third, and its release leaves no timer and no loss', async () => {
  const { runtime, lease, sent } = setUp(() => Promise.resolve(true));
  await runtime.advance(13_000);
  expect([sent, lease.isHeld()]).toEqual([[3_000, 6_000, 9_000, 12_000], true]);
  await lease.stop(0);
  expect([lease.isHeld(), lease.signal.aborted, runtime.pendingTimers]).toEqual([false, false, 0]);
});

it('a lease survives one renewal on a silent connection', async () => {
  const { runtime, lease, reports } = setUp((count) => (count === 1 ? never : Promise.resolve(true)));
  await runtime.advance(30_000);
  expect(lease.isHeld()).toBe(true);
  expect(reports).toMatchObject([{ code: 'DEADLINE_EXCEEDED' }]);
});

it('a lease is lost on our own clock, before the server can give it away', async () => {
  const { runtime, lease, lostAt } = setUp((count) => (count === 1 ? Promise.resolve(true) : never));
  await runtime.advance(30_000);
  expect(await lostAt).toBe(validUntilMs(3_000, 9_000));
  expect(lease.signal.reason).toMatchObject({ code: 'LEASE_LOST' });
  expect(runtime.pendingTimers).toBe(0);
});

it('a lease is lost at once when the server no longer has it', async () => {
  const { runtime, lostAt, sent } = setUp(() => Promise.resolve(false));
  await runtime.advance(30_000);
  expect([await lostAt, sent]).toEqual([3_000, [3_000]]);
});

it('a lease knows that it has ended before its timer runs, and never comes back', () => {
  let now = 0;
  const runtime = { ...createVirtualRuntime(), monotonic: () => now };
  const lease = new Lease({ runtime, what: 'the lease', leaseMs: 1_000, sentAtMs: 0 });
  now = 1_000;
  expect([lease.isHeld(), lease.signal.aborted]).toEqual([false, true]);
  lease.renewed(now);
  expect(lease.isHeld()).toBe(false);
});
