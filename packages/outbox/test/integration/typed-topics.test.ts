import { createOutbox, type Message, type PayloadSchema, toCloudEvent } from '@quorate/outbox';
import { expect, it } from 'vitest';
import { useRelays } from './relay-fixture.js';
import { Collector } from './support.js';

const fixture = useRelays();

interface Placed {
  readonly total: number;
}

/** As a library that follows Standard Schema makes it. */
const placed: PayloadSchema<Placed> = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: (value) =>
      typeof (value as Placed).total === 'number'
        ? { value: value as Placed }
        : { issues: [{ message: 'must be a number', path: ['total'] }] },
  },
};

it('payloads that do not fit their schema and unknown topics are refused, and nothing is written', async () => {
  const { db } = fixture.database;
  const outbox = createOutbox({ schemas: { 'order.placed': placed } });
  const wrong = db.transaction((tx) =>
    outbox.publish(tx, {
      topic: 'order.placed',
      // @ts-expect-error the payload's type comes from the schema
      payload: { total: '5' },
    }),
  );
  await expect(wrong).rejects.toMatchObject({
    code: 'SCHEMA_VIOLATION',
    message: expect.stringContaining('total: must be a number') as string,
  });
  const unknown = db.transaction((tx) =>
    // @ts-expect-error as the topics do
    outbox.publish(tx, [{ topic: 'order.lost', payload: { total: 5 } }]),
  );
  await expect(unknown).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect(await outbox.status(db)).toMatchObject({ pending: 0 });
});

it('trace context travels in the headers, and a CloudEvent carries all that the message has', async () => {
  const traceparent = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01';
  const outbox = createOutbox({
    schemas: { 'order.placed': placed },
    headers: () => ({ traceparent, tenant: 'a' }),
  });
  const [id] = await fixture.database.db.transaction((tx) =>
    outbox.publish(tx, {
      topic: 'order.placed',
      key: 'order-7',
      payload: { total: 5 },
      headers: { tenant: 'b' },
    }),
  );
  const arrived = new Collector<Message<{ 'order.placed': Placed }>>();
  const relay = fixture.relay({
    publish: { 'order.placed': (message) => arrived.add(message as Message<{ 'order.placed': Placed }>) },
  });
  await relay.start();
  const [message] = await arrived.count(1);
  expect(message?.headers).toEqual({ traceparent, tenant: 'b' });
  expect(message && toCloudEvent(message, 'https://shop.example/orders')).toEqual({
    specversion: '1.0',
    id,
    type: 'order.placed',
    source: 'https://shop.example/orders',
    subject: 'order-7',
    time: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/) as string,
    datacontenttype: 'application/json',
    data: { total: 5 },
    traceparent,
  });
});
