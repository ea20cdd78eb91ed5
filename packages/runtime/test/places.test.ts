import { Places } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it('replaces calls that hang, up to a limit', async () => {
  const runtime = createVirtualRuntime();
  let freed = 0;
  const places = new Places(runtime, { limit: 2, slowAfterMs: 100 }, () => freed++);
  const taken = [places.take(), places.take()];
  expect(places.free).toBe(0);
  await runtime.advance(100);
  expect([places.free, freed, places.crowded]).toEqual([2, 2, false]);
  for (const place of taken) place.leave();
  expect(places.free).toBe(2);
  expect(runtime.pendingTimers).toBe(0);

  let count = 0;
  for (; places.free > 0; count++) {
    places.take();
    if (places.free === 0) await runtime.advance(100);
  }
  expect([count, places.crowded]).toEqual([34, true]);
});
