import { memoryBroker } from '@quorate/brokers';
import { deferred } from '@quorate/runtime';
import { expect, it } from 'vitest';

it('a handler can publish while its broker closes, but nobody can subscribe', async () => {
  const broker = memoryBroker();
  const [begun, closing] = [deferred(), deferred()];
  const publish = async (topic: string) =>
    broker.publish(
      [{ id: topic, key: topic, topic, payload: 1, headers: {}, createdAt: 0 } as never],
      new AbortController().signal,
    );
  let lag: unknown;
  await broker.declare(['paid'], 'shipping');
  await broker.subscribe(['placed'], 'billing', async () => {
    begun.resolve();
    await closing.promise;
    await publish('paid');
    lag = await broker.group('shipping').lag(['paid']);
  });
  await publish('placed');
  await begun.promise;
  const closed = broker.close({ drainMs: 60_000 });
  await expect(broker.subscribe(['paid'], 'late', () => undefined)).rejects.toMatchObject({
    code: 'BROKER_CLOSED',
  });
  closing.resolve();
  await closed;
  expect(lag).toBe(1);
  await expect(publish('paid')).rejects.toMatchObject({ code: 'BROKER_CLOSED' });
});

it('a subscription that its broker closes before it has begun is refused', async () => {
  const broker = memoryBroker();
  const subscribed = broker.subscribe(['placed'], 'billing', () => undefined);
  const closed = broker.close();
  await expect(subscribed).rejects.toMatchObject({ code: 'BROKER_CLOSED' });
  await closed;
});
