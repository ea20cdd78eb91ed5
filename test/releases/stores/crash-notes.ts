// The notes that relays leave on a message whose handler ends their processes.
import assert from 'node:assert/strict';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { DIALECTS, type Store, until } from '../store.js';
import { openOutbox, order } from './outbox.js';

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

/** A message that has reached the limit of crashes, and is not a dead letter yet. */
const crashNotes = (dialect: Dialect): Store<string[]> => ({
  name: `crash-notes-${dialect}`,
  since: 4,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { kit, db } = await openOutbox(site, dialect);
    const publish = (key: string) => db.transaction((tx) => kit.createOutbox().publish(tx, order(key, 1)));
    const poison = await publish('poison');
    // The first crash leaves no note: it makes the next relays watch.
    for (let crash = 0; crash <= CRASHES; crash++) {
      let isKilled = false;
      const relay = kit.createRelay({
        db: killable(db, () => isKilled),
        leaseMs: LEASE_MS,
        pollMs: 10,
        onError: ignore,
        publish: { order: () => ((isKilled = true), new Promise<never>(ignore)) },
      });
      site.atEnd(() => relay.close({ drainMs: 0 }));
      await relay.start();
      await until('the handler', () => isKilled);
      await relay.close({ drainMs: 0 });
    }
    assert.deepEqual(await kit.listDead(db), []);
    return [...poison, ...(await publish('innocent'))];
  },
  async read(site, [poison, innocent]) {
    const { kit, db } = await openOutbox(site, dialect);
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
    await until('the messages', async () => (await kit.createOutbox().status(db)).pending === 0);
    assert.deepEqual([...sent], [innocent]);
    const [letter] = await kit.listDead(db);
    assert.equal(letter?.id, poison);
    assert.match(letter?.reason ?? '', /processes ended while they handled this message/);
  },
});

export const crashNoteStores: Store[] = DIALECTS.map(crashNotes);
