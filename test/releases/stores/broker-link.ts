// Events between services: one that took effect, one that was received and waits, and two that wait for the broker.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { HOUR_MS, type Store } from '../store.js';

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

async function openShared(site: Site) {
  const { createBrokerLink, inboxSchema, memoryBroker, outboxSchema } =
    await import('@quorate/outbox-and-event-sync');
  const db = await site.database('sqlite', outboxSchema, inboxSchema);
  const broker = memoryBroker();
  const got: string[] = [];
  const noting = (name: string) => ({
    handle: (_: unknown, { payload }: { payload: unknown }) => got.push(`${name} ${String(payload)}`),
  });
  const links = [
    createBrokerLink({ db, broker, service: 'shop', publishes: ['price'] }),
    createBrokerLink({
      db,
      broker,
      service: 'stock',
      subscribes: { price: [noting('stock'), { name: 'mail', ...noting('mail') }] },
    }),
    createBrokerLink({ db, broker, service: 'search', subscribes: { price: noting('search') } }),
  ] as const;
  for (const service of ['stock', 'search']) await broker.declare(['price'], service);
  const [shop, stock, search] = [links[0].createRelay(), links[1].createRelay(), links[2].createRelay()];
  site.atEnd(() => Promise.all([shop.close(), stock.close(), search.close()]));
  const publish = (id: string, options: object = {}) =>
    db.transaction((tx) =>
      links[0].createOutbox().publish(tx, { id, topic: 'price', key: 'lamp', payload: id, ...options }),
    );
  const drain = async () => {
    for (const relay of [shop, stock, search]) await relay.drain();
  };
  return { stock, search, publish, drain, got };
}

/** Three services in one set of tables, one of them with two subscribers. Events have taken effect, wait for them, and wait for the broker. */
export const sharedLinkStore: Store = {
  name: 'broker-link-shared-sqlite',
  since: 6,
  serverTimes: true,
  async write(site) {
    const { stock, search, publish, drain, got } = await openShared(site);
    await publish('done');
    await drain();
    for (const relay of [stock, search]) await relay.topics.pause('price');
    await publish('received', { onceForMs: HOUR_MS });
    await drain();
    assert.deepEqual(got.sort(), ['mail done', 'search done', 'stock done']);
    await publish('done');
    await publish('unsent', { priority: 'high', dedupeKey: 'lamp' });
  },
  async read(site) {
    const { stock, search, drain, got } = await openShared(site);
    for (const relay of [stock, search]) await relay.topics.resume('price');
    await drain();
    const expected = ['mail', 'search', 'stock'].flatMap((name) => [`${name} received`, `${name} unsent`]);
    assert.deepEqual(got.sort(), expected);
  },
};
