import { getEventListeners } from 'node:events';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';
import { Condition } from '../src/support/condition.js';

it('lets many waits share one listener of a signal, so that Node warns of no leak', async () => {
  const condition = new Condition(createVirtualRuntime({ seed: 1 }));
  const stop = new AbortController();
  const waitMany = () => Promise.all(Array.from({ length: 20 }, () => condition.wait(1_000, stop.signal)));
  const notified = waitMany();
  expect(getEventListeners(stop.signal, 'abort')).toHaveLength(1);
  condition.notifyAll();
  await notified;
  expect(getEventListeners(stop.signal, 'abort')).toHaveLength(0);
  const aborted = waitMany();
  stop.abort();
  await aborted;
});
