import { expect, it } from 'vitest';
import { validUntilMs } from '@quorate/runtime';
import { DEFAULT_CLOCK_DRIFT } from '@quorate/runtime/internal';

it('ends a lease before it can expire on the server, within the given drift', () => {
  for (const leaseMs of [100, 3_000, 60_000]) {
    const until = validUntilMs(1_000, leaseMs);
    // The server may have begun when the request was sent, with a clock that is quicker by the drift.
    const endsElsewhere = 1_000 + leaseMs * (1 - DEFAULT_CLOCK_DRIFT.ratio);
    expect(until).toBeLessThan(endsElsewhere);
    expect(until).toBeGreaterThan(1_000 + leaseMs * 0.95);
  }
  expect(validUntilMs(0, 1_000, { ratio: 0.1, ms: 5 })).toBe(895);
});
