// The options of topics: limits in use, a key that waits for one, a pause, and dedupe keys.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { type Database, DATABASES, HOUR_MS, ORDER, type Store, until } from '../store.js';
import { openEvents } from './outbox.js';

/** The longest period. Its slots stay taken for a year after a release wrote them. */
const YEAR_MS = 366 * 24 * HOUR_MS;

async function openTopics(site: Site, kind: Database, limit: number) {
  const { kit, db, publish } = await openEvents(site, kind);
  const seen: unknown[] = [];
  const handle = ({ payload }: { readonly payload: unknown }): unknown => seen.push(payload);
  const rateLimit = { limit, perMs: YEAR_MS, key: () => ORDER.customer };
  const relay = kit.createRelay({ db, publish: { limited: { handle, rateLimit }, paused: handle } });
  site.atEnd(() => relay.close({ drainMs: 0 }));
  return { publish, relay, seen };
}

const topics = (kind: Database): Store<null> => ({
  name: `topics-${kind}`,
  since: 4,
  serverTimes: true,
  goldenOnly: kind !== 'sqlite',
  async write(site) {
    const { publish, relay } = await openTopics(site, kind, 1);
    await relay.topics.pause('paused');
    const messages = [
      ...[1, 2, 3].map((payload) => ({ topic: 'limited', key: 'k', payload })),
      ...['replaced', 'latest'].map((payload) => ({ topic: 'paused', dedupeKey: ORDER.customer, payload })),
    ];
    await publish(messages);
    await relay.drain();
    return null;
  },
  async read(site) {
    // One of the two slots was used before.
    const { relay, seen } = await openTopics(site, kind, 2);
    await relay.drain();
    assert.deepEqual(seen, [2]);
    await relay.topics.resume('paused');
    await relay.drain();
    assert.deepEqual(seen, [2, 'latest']);
  },
});

const replacedLetters = (kind: Database): Store<null> => ({
  name: `replaced-letters-${kind}`,
  since: 5,
  serverTimes: true,
  goldenOnly: kind !== 'sqlite',
  async write(site) {
    const { kit, db, publish } = await openEvents(site, kind);
    const index = (): Promise<void> => Promise.reject(new Error('refused'));
    await using relay = kit.createRelay({ db, publish: { index }, maxAttempts: 1, onError: () => undefined });
    for (const id of ['stale', 'latest']) {
      await publish([{ topic: 'index', id, dedupeKey: 'doc', payload: null }]);
      await relay.drain();
    }
    return null;
  },
  async read(site) {
    const { kit, db } = await openEvents(site, kind);
    const seen: string[] = [];
    await using relay = kit.createRelay({ db, publish: { index: ({ id }) => seen.push(id) } });
    assert.equal(await kit.redrive(db, ['stale', 'latest']), 2);
    await relay.drain();
    assert.deepEqual(seen, ['latest']);
  },
});

const once = (id: string, payload: string) => ({ topic: 'mail', id, payload, onceForMs: 100 * YEAR_MS });

const onceIds = (kind: Database): Store<null> => ({
  name: `once-ids-${kind}`,
  since: 5,
  serverTimes: true,
  goldenOnly: kind !== 'sqlite',
  async write(site) {
    const { publish } = await openEvents(site, kind);
    await publish([once('a', 'first')]);
    return null;
  },
  async read(site) {
    const { kit, db, publish } = await openEvents(site, kind);
    const seen: unknown[] = [];
    await publish([once('a', 'second'), once('b', 'other')]);
    await using relay = kit.createRelay({ db, publish: { mail: ({ payload }) => seen.push(payload) } });
    await relay.drain();
    assert.deepEqual(seen.sort(), ['first', 'other']);
  },
});

/** Saved while a closing relay holds only the key of its running handler, as if its process had been killed then. */
const leasedKeys = (kind: Database): Store<null> => ({
  name: `leased-keys-${kind}`,
  since: 5,
  serverTimes: true,
  goldenOnly: kind !== 'sqlite',
  async write(site) {
    const { kit, db, publish, status } = await openEvents(site, kind);
    const job = (key: string, id: string) => ({ topic: 'job', key, id, payload: null });
    const end = Promise.withResolvers<undefined>();
    let hasBegun = false;
    const handle = (): Promise<void> => {
      hasBegun = true;
      return end.promise;
    };
    await publish([job('leased', 'running')]);
    const relay = kit.createRelay({ db, leaseMs: 600_000, publish: { job: { handle, timeoutMs: HOUR_MS } } });
    site.atEnd(() => {
      end.resolve();
      return relay.close();
    });
    await relay.start();
    await until('the handler', () => hasBegun);
    void relay.close({ drainMs: HOUR_MS });
    await until('the hand-over', async () => (await status()).leasedPartitions === 0);
    await publish([job('leased', 'behind'), job('other', 'free')]);
    return null;
  },
  async read(site) {
    const { kit, db, status } = await openEvents(site, kind);
    const seen: string[] = [];
    await using relay = kit.createRelay({ db, publish: { job: ({ id }) => seen.push(id) } });
    await relay.drain();
    assert.deepEqual(seen, ['free']);
    // A block that is not recognised as a lease would count as a blocked key.
    const { pending, blockedKeys } = await status();
    assert.deepEqual({ pending, blockedKeys }, { pending: 2, blockedKeys: 0 });
  },
});

export const topicStores: Store[] = [topics, replacedLetters, onceIds, leasedKeys].flatMap((store) =>
  DATABASES.map(store),
);
