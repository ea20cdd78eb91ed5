import { jetstream } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { randomId, systemRuntime } from '@quorate/runtime';
import { service } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';

// JetStream redelivers in the order in which the times ran out: findings/jetstream-redelivery-order.sh.
it('keeps the order of a key when the messages of a dead member come back in another order', async () => {
  const connection = await connect({ servers: await service('nats') });
  onTestFinished(() => connection.close());
  const client = jetstream(connection);
  const stream = `order-${randomId(systemRuntime).slice(0, 8)}`;
  await using broker = natsBroker(client, { stream, leaseMs: 2_000 });
  await broker.declare(['placed'], 'mailer');
  const common = { topic: 'placed', key: 'a', headers: {}, createdAt: 0, attempts: 0, partition: 0 };
  const messages = [1, 2, 3, 4].map((seq) => ({ ...common, id: String(seq), payload: seq, seq }));
  await broker.publish(messages, new AbortController().signal);

  // The former member has three. The third comes back at once, the others when their time is over.
  const [declared] = await (await client.jetstreamManager()).consumers.list(stream).next();
  const former = await client.consumers.get(stream, declared?.name);
  for await (const message of await former.fetch({ max_messages: 3 })) if (message.seq === 3) message.nak();

  const seen = new Set<unknown>();
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.add(payload));
  await expect.poll(() => seen.size).toBe(4);
  expect([...seen]).toEqual([1, 2, 3, 4]);
});
