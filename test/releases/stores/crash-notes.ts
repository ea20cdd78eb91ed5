// The notes that relays leave on a message whose handler ends their processes.
import assert from 'node:assert/strict';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { restoreCollections, saveCollections } from '../mongo-collections.js';
import type { Site } from '../site.js';
import { type Database, DATABASES, type Store, until } from '../store.js';
import { openEvents, order } from './outbox.js';

/** The next relay waits this long for the leases of a killed one. */
const LEASE_MS = 1_500;
/** With this `maxAttempts`, two notes make a dead letter. */
const CRASHES = 2;
const ignore = (): void => undefined;

/** A database that refuses every statement once `isKilled` holds, so that a relay can take nothing back. */
function killable(db: SqlDatabase<Dialect>, isKilled: () => boolean): SqlDatabase<Dialect> {
  return new Proxy(db, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      const isStatement = name === 'query' || name === 'transaction' || name === 'session';
      return (...args: unknown[]): unknown =>
        isStatement && isKilled() ? Promise.reject(new Error('killed')) : member.apply(target, args);
    },
  });
}

/** Runs `work`, and undoes what it wrote to MongoDB. */
async function withoutTrace(site: Site, work: () => Promise<void>): Promise<void> {
  const db = await site.mongo();
  const before = await saveCollections(db);
  await work();
  for (const { name } of before) await db.collection(name).deleteMany({});
  await restoreCollections(db, before);
}

/** A message that has reached the limit of crashes, and is not a dead letter yet. */
const crashNotes = (kind: Database): Store<string[]> => ({
  name: `crash-notes-${kind}`,
  since: 4,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { kit, db, publish } = await openEvents(site, kind);
    const poison = await publish([order('poison', 1)]);
    // The first crash leaves no note: it makes the next relays watch.
    for (let crash = 0; crash <= CRASHES; crash++) {
      let isKilled = false;
      const relay = kit.createRelay({
        db: db.dialect === 'mongodb' ? db : killable(db, () => isKilled),
        leaseMs: LEASE_MS,
        pollMs: 10,
        onError: ignore,
        publish: { order: () => ((isKilled = true), new Promise<never>(ignore)) },
      });
      const close = (): Promise<void> => relay.close({ drainMs: 0 });
      site.atEnd(close);
      await relay.start();
      await until('the handler', () => isKilled);
      await (kind === 'mongodb' ? withoutTrace(site, close) : close());
    }
    assert.deepEqual(await kit.listDead(db), []);
    return [...poison, ...(await publish([order('innocent', 1)]))];
  },
  async read(site, [poison, innocent]) {
    const { kit, db, pending } = await openEvents(site, kind);
    const sent = new Set<string>();
    const relay = kit.createRelay({
      db,
      maxAttempts: CRASHES,
      pollMs: 10,
      onError: ignore,
      publish: { order: ({ id }) => void sent.add(id) },
    });
    site.atEnd(() => relay.close());
    await relay.start();
    await until('the messages', async () => (await pending()) === 0);
    assert.deepEqual([...sent], [innocent]);
    const [letter] = await kit.listDead(db);
    assert.equal(letter?.id, poison);
    assert.match(letter?.reason ?? '', /processes ended while they handled this message/);
  },
});

export const crashNoteStores: Store[] = DATABASES.map(crashNotes);
