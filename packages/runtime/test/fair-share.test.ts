import * as internal from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it('keeps FairShare for the packages of 1.0.0, which free the slot of a slow call', async () => {
  const runtime = createVirtualRuntime();
  const share = new (Reflect.get(internal, 'FairShare'))(runtime, { limit: 1 }, () => undefined);
  share.take('slow');
  expect(share.next(['other'])).toBeUndefined();
  await runtime.advance(1_000);
  expect([share.next(['slow', 'other']), share.congested('slow')]).toEqual(['other', true]);
});
