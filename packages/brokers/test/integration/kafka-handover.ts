import type { Broker, ReceivedMessage } from '@quorate/brokers';
import { abortable, deferred } from '@quorate/runtime';
import type { ExpectStatic } from 'vitest';
import { message, NEVER } from './broker-messages.js';

/** A second member joins one whose handlers all hang. The topic has several partitions. */
export async function handOverWhileFull(broker: Broker, topic: string, expect: ExpectStatic): Promise<void> {
  const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
  await broker.publish(
    keys.map((key) => message(topic, key, 1)),
    NEVER,
  );
  const held = new Map<string, AbortSignal>();
  const hold = ({ key }: ReceivedMessage, signal: AbortSignal): Promise<void> => {
    held.set(key, signal);
    return abortable(deferred().promise, signal);
  };
  const first = await broker.subscribe([topic], topic, hold, { maxInFlight: 20, concurrency: 20 });
  await expect.poll(() => held.size).toBe(20);
  const taken = new Set<string>();
  await broker.subscribe([topic], topic, ({ key }) => taken.add(key));
  await expect.poll(() => taken.size > 0 && [...taken].every((key) => held.get(key)?.aborted)).toBe(true);
  await first.close({ drainMs: 0 });
  await expect.poll(() => taken.size).toBe(20);
}
