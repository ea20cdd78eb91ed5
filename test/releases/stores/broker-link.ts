// Events between services: one that took effect, one that was received and waits, and two that wait for the broker.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import type { Store } from '../store.js';

async function open(site: Site) {
  const { createBrokerLink, inboxSchema, memoryBroker, outboxSchema } =
    await import('@quorate/outbox-and-event-sync');
  const db = await site.database('sqlite', outboxSchema, inboxSchema);
  const broker = memoryBroker();
  const got: string[] = [];
  await broker.declare(['price'], 'stock');
  const link = createBrokerLink({
    db,
    service: 'stock',
    broker,
    publishes: ['price'],
    subscribes: { price: (_, { id }) => got.push(id) },
  });
  const relay = link.createRelay();
  site.atEnd(() => relay.close());
  const publish = (id: string) =>
    db.transaction((tx) => link.createOutbox().publish(tx, { id, topic: 'price', key: 'lamp', payload: 1 }));
  return { relay, publish, got };
}

export const brokerLinkStore: Store = {
  name: 'broker-link-sqlite',
  since: 5,
  serverTimes: true,
  async write(site) {
    const { relay, publish } = await open(site);
    await publish('done');
    await relay.drain();
    await relay.topics.pause('price');
    await publish('received');
    await relay.drain();
    await publish('done');
    await publish('unsent');
  },
  async read(site) {
    const { relay, got } = await open(site);
    await relay.topics.resume('price');
    await relay.drain();
    assert.deepEqual(got, ['received', 'unsent']);
  },
};
