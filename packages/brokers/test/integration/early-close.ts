import type { Broker } from '@quorate/brokers';
import { sleep, systemRuntime } from '@quorate/runtime';
import type { TestContext } from 'vitest';
import { message, NEVER } from './broker-messages.js';

/** Closes `first` while it subscribes. It must then handle nothing, and leave the group to `successor`. */
export async function closeWhileSubscribing(
  { expect }: TestContext,
  [first, successor]: readonly [Broker, Broker],
  { topic, afterMs }: { topic: string; afterMs: number },
): Promise<void> {
  const handlers: string[] = [];
  const subscribed = Promise.allSettled([
    first.subscribe([topic], topic, () => void handlers.push('closed')),
  ]);
  if (afterMs > 0) await sleep(systemRuntime, afterMs);
  const isPending = (await Promise.race([subscribed, Promise.resolve()])) === undefined;
  await first.close();
  expect(await subscribed).toMatchObject([isPending ? { reason: { code: 'BROKER_CLOSED' } } : {}]);
  await successor.subscribe([topic], topic, () => void handlers.push('successor'));
  await successor.publish([message(topic, 'a', 1)], NEVER);
  await expect.poll(() => handlers).not.toEqual([]);
  expect(handlers).toEqual(['successor']);
}
