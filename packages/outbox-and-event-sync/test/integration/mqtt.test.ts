import type { Message, ReceivedMessage } from '@quorate/outbox-and-event-sync';
import { mqttBroker } from '@quorate/outbox-and-event-sync/mqtt';
import { service } from '@quorate/testing';
import { connect } from 'mqtt-newest';
import { expect, it } from 'vitest';
import { newName } from './broker-messages.js';

const messages = Array.from({ length: 20 }, (_, index): Message => ({
  id: `m:${index}`,
  topic: 'order.shared',
  key: `k${index}`,
  payload: index,
  headers: {},
  createdAt: 0,
  attempts: 0,
  partition: 0,
  seq: index,
}));

it('shares the work between members, and keeps what one of them held until its name is back', async () => {
  const url = await service('mqtt');
  const prefix = newName();
  const subscribe = async (member: string, handle: (message: ReceivedMessage) => unknown) => {
    const broker = mqttBroker((options) => connect(url, options), { prefix, member });
    await broker.subscribe(['order.shared'], 'workers', handle, { orderBy: 'none' });
    return broker;
  };
  const done: unknown[] = [];
  const held: unknown[] = [];
  const again: unknown[] = [];
  const one = await subscribe('one', ({ payload }) => done.push(payload));
  const two = await subscribe('two', ({ payload }) => {
    held.push(payload);
    return new Promise(() => undefined);
  });
  const outcomes = await one.publish(messages, new AbortController().signal);
  expect(new Set(outcomes)).toEqual(new Set(['published']));
  await expect.poll(() => done.length + held.length).toBe(20);
  expect(done.length).toBeGreaterThan(0);
  expect(held.length).toBeGreaterThan(0);

  await two.close({ drainMs: 0 });
  const back = await subscribe('two', ({ payload }) => again.push(payload));
  await expect.poll(() => new Set(again)).toEqual(new Set(held));
  await Promise.all([one.close(), back.close()]);
});
