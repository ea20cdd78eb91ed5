// @tier slow
import { freshDatabase, service } from '@quorate/testing';
import { describe, it } from 'vitest';
import { brokers } from './broker-clients.js';
import { newName } from './broker-messages.js';
import { closeWhileSubscribing } from './early-close.js';

const LEASE_MS = 5_000;

describe.concurrent.each(['rabbitmq', 'redis', 'nats', 'mqtt', 'postgres'] as const)('%s', (name) => {
  it('leaves no member behind when it closes while it subscribes', async (context) => {
    const database = name === 'postgres' ? await freshDatabase('postgres') : undefined;
    context.onTestFinished(() => database?.drop());
    const url = database?.url ?? (await service(name));
    for (const afterMs of [0, 1, 3, 10, 30]) {
      const [first, next] = [await brokers[name](url, LEASE_MS), await brokers[name](url, LEASE_MS)];
      try {
        await closeWhileSubscribing(context, [first.broker, next.broker], { topic: newName(), afterMs });
      } finally {
        await next.broker.close();
        await Promise.all([first.end?.(), next.end?.()]);
      }
    }
  });
});
