// Processes that divide messages among them. They are saved while they run, as if they had been killed.
import assert from 'node:assert/strict';
import { sleep } from '@quorate/runtime';
import type { Dialect } from '@quorate/sql';
import type { Site } from '../site.js';
import { DIALECTS, type Store, until } from '../store.js';
import { openOutbox, order } from './outbox.js';

/** A reader waits this long for the leases of the killed processes. */
const LEASE_MS = 1_500;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const hang = (): Promise<never> => new Promise(() => undefined);
const ignore = (): void => undefined;

/** The payloads of these steps for every key. */
const payloads = (...steps: number[]): Record<string, unknown[]> =>
  Object.fromEntries(KEYS.map((key) => [key, steps.map((step) => order(key, step).payload)]));

/** Two relays that lease their topics within the partitions, each inside its handler, and a topic that neither takes. */
const relayTopics = (dialect: Dialect): Store => ({
  name: `relay-topics-${dialect}`,
  since: 3,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { kit, db } = await openOutbox(site, dialect);
    const busy = new Set<string>();
    for (const topic of ['mail', 'bill']) {
      const publish = { [topic]: () => (busy.add(topic), hang()) };
      const relay = kit.createRelay({
        db,
        owner: topic,
        leaseMs: LEASE_MS,
        pollMs: 10,
        publish,
        onError: ignore,
      });
      site.atEnd(() => relay.close({ drainMs: 0 }));
      await relay.start();
    }
    await until(
      'the claims',
      async () => (await db.query('select distinct owner from outbox_claim')).rows.length === 2,
    );
    const messages = ['mail', 'bill', 'audit'].flatMap((topic) =>
      [1, 2].flatMap((step) => KEYS.map((key) => ({ ...order(`${topic} ${key}`, step), topic }))),
    );
    await db.transaction((tx) => kit.createOutbox().publish(tx, messages));
    await until('both handlers', () => busy.size === 2);
  },
  async read(site) {
    const { kit, db } = await openOutbox(site, dialect);
    const status = () => kit.createOutbox().status(db);
    const sent: Record<string, Record<string, unknown[]>> = { mail: {}, bill: {}, audit: {} };
    const start = async ([topic, byKey]: [string, Partial<Record<string, unknown[]>>]): Promise<void> => {
      const relay = kit.createRelay({
        db,
        pollMs: 10,
        leaseMs: 2 * LEASE_MS,
        onError: ignore,
        publish: {
          [topic]({ id, key, payload }) {
            if (!seen.has(id)) (byKey[key.slice(-1)] ??= []).push(payload);
            seen.add(id);
          },
        },
      });
      site.atEnd(() => relay.close());
      await relay.start();
    };
    // A lease that lapses on a loaded machine repeats messages.
    const seen = new Set<string>();
    assert.equal((await status()).pending, 6 * KEYS.length);
    await Promise.all(Object.entries(sent).map(start));
    await until('the messages', async () => (await status()).pending === 0);
    assert.deepEqual(sent, { mail: payloads(1, 2), bill: payloads(1, 2), audit: payloads(1, 2) });
  },
});

async function openBroker(site: Site, kind: 'postgres' | 'redis') {
  const options = { leaseMs: LEASE_MS };
  const broker =
    kind === 'redis'
      ? (await import('@quorate/outbox-and-event-sync/redis')).redisBroker(await site.redis(), options)
      : await import('@quorate/outbox-and-event-sync/postgres').then(
          async ({ postgresBroker, queueSchema }) =>
            postgresBroker(await site.database(kind, queueSchema), options),
        );
  site.atEnd(() => broker.close({ drainMs: 0 }));
  return broker;
}

/** Two members of a partitioned group. Of each key, they have finished one message and hold the second of three. */
const partitioned = (kind: 'postgres' | 'redis'): Store => ({
  name: `partitioned-${kind}`,
  since: 3,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const held = new Set<string>();
    for (let member = 0; member < 2; member++) {
      const broker = await openBroker(site, kind);
      const handler = ({ key, payload }: { key: string; payload: unknown }) =>
        (payload as { step: number }).step === 1 ? undefined : (held.add(key), hang());
      await broker.subscribe(['order'], 'billing', handler, {
        partitioned: true,
        concurrency: 8,
        onError: ignore,
      });
    }
    // The members divide the partitions at their heartbeats.
    await sleep(site.runtime, 2 * LEASE_MS);
    const broker = await openBroker(site, kind);
    const { kit, db } = await openOutbox(site, kind === 'redis' ? 'sqlite' : kind);
    const messages = [1, 2, 3].flatMap((step) => KEYS.map((key) => order(key, step)));
    await db.transaction((tx) => kit.createOutbox().publish(tx, messages));
    await kit.createRelay({ db, publish: broker.publish }).drain();
    await until('the second messages', () => held.size === KEYS.length);
    // The acknowledgements of the first messages reach the server.
    await sleep(site.runtime, LEASE_MS);
  },
  async read(site) {
    const broker = await openBroker(site, kind);
    const [taken, seen]: [Record<string, unknown[]>, Set<string>] = [{}, new Set()];
    await broker.subscribe(
      ['order'],
      'billing',
      ({ id, key, payload }) => {
        if (!seen.has(id)) (taken[key] ??= []).push(payload);
        seen.add(id);
      },
      { partitioned: true, onError: ignore },
    );
    await until('the messages', () => seen.size >= 2 * KEYS.length);
    assert.deepEqual(taken, payloads(2, 3));
  },
});

export const groupStores: Store[] = [
  ...DIALECTS.map(relayTopics),
  partitioned('postgres'),
  partitioned('redis'),
];
