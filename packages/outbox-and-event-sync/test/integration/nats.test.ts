import { jetstream } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { service } from '@quorate/testing';
import { afterAll, expect, it } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';

const connection = await connect({ servers: await service('nats') });
afterAll(() => connection.close());
const client = jetstream(connection, { timeout: 60_000 });
const { consumers } = await client.jetstreamManager();

// JetStream redelivers in the order in which the times ran out: findings/jetstream-redelivery-order.sh.
it('keeps the order of a key when the messages of a dead member come back in another order', async () => {
  const stream = newName();
  await using broker = natsBroker(client, { stream, leaseMs: 2_000 });
  await broker.declare(['placed'], 'mailer');
  await using patient = natsBroker(client, { stream, leaseMs: 120_000 });
  await patient.publish(
    [1, 2, 3, 4].map((n) => message('placed', 'a', n)),
    NEVER,
  );

  // The former member has three. The third comes back at once, the others when their time is over.
  const [declared] = await consumers.list(stream).next();
  const former = await client.consumers.get(stream, declared?.name);
  for await (const one of await former.fetch({ max_messages: 3 })) if (one.seq === 3) one.nak();

  const seen = new Set<unknown>();
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.add(payload));
  await expect.poll(() => seen.size).toBe(4);
  expect([...seen]).toEqual([1, 2, 3, 4]);
});

it('says that somebody deleted its consumer, and creates it again', async () => {
  const stream = newName();
  const errors: unknown[] = [];
  await using broker = natsBroker(client, {
    stream,
    leaseMs: 20_000,
    onError: (error) => errors.push(error),
  });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload));
  const all = await consumers.list(stream).next();
  await consumers.delete(stream, all.find(({ name }) => name.startsWith('mailer-placed'))?.name ?? '');
  await expect.poll(() => consumers.list(stream).next()).toHaveLength(all.length);
  await broker.publish([message('placed', 'a', 1)], NEVER);
  await expect.poll(() => seen).toEqual([1]);
  expect(errors).not.toEqual([]);
});
