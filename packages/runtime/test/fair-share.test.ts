import { FairShare } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it.each([
  [1, 1],
  [16, 1],
  [16, 10],
])('with %i slots, a healthy group starts within a second beside %i that hang', async (limit, hanging) => {
  const runtime = createVirtualRuntime();
  const waiting = new Set(Array.from({ length: hanging }, (_, n) => `hangs ${n}`));
  const waits: number[] = [];
  let askedAt = 0;
  const pump = () => {
    for (let group = share.next(waiting); group !== undefined; group = share.next(waiting)) {
      const slot = share.take(group);
      if (group !== 'healthy') continue;
      waiting.delete(group);
      waits.push(runtime.monotonic() - askedAt);
      runtime.setTimer(5, () => slot.leave());
    }
  };
  const share = new FairShare(runtime, { limit }, pump);
  pump();
  for (let n = 0; n < 200; n++) {
    await runtime.advance(n === 0 ? 1 : 1_070);
    askedAt = runtime.monotonic();
    waiting.add('healthy');
    pump();
  }
  expect(waits).toHaveLength(200);
  expect(Math.max(...waits)).toBeLessThan(1_000);
  expect(share.running('hangs 0')).toBe(17 * limit);
});
