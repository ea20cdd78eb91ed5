// @tier slow
import {
  listDead,
  type Message,
  outboxEvents,
  redrive,
  type RelayErrorEvent,
  type RelaySettledEvent,
} from '@quorate/outbox';
import type { SqlDatabase } from '@quorate/sql';
import { describe, expect, it } from 'vitest';
import { useRelays } from './relay-fixture.js';
import { Collector } from './support.js';

const fixture = useRelays();
const { publish, relay, events, drained } = fixture;

describe('a message that fails concerns its key only', () => {
  it('when the handlers of many keys hang, other topics go on', async () => {
    const arrived = new Collector<Message>();
    const hanging = Array.from({ length: 24 }, (_, n) => ({
      topic: 'hangs',
      key: `k${String(n)}`,
      payload: n,
    }));
    await publish(...hanging);
    const one = relay({
      owner: 'crowd',
      publishTimeoutMs: 180_000,
      publish: {
        hangs: (message) => {
          arrived.add(message);
          return new Promise(() => {});
        },
        runs: (message) => {
          arrived.add(message);
        },
      },
    });
    await one.start();
    await arrived.count(16);
    await publish({ topic: 'runs', payload: 1 });
    // The time limit of the collector is a third of that of the handlers.
    await arrived.until((items) => items.some(({ topic }) => topic === 'runs'));
  });

  it('when a publisher says that it need not be tried again, it is a dead letter at once', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'never');
    const { db } = fixture.database;
    await publish({ topic: 't', key: 'bad', payload: 1 }, { topic: 't', key: 'good', payload: 2 });
    const one = relay({
      owner: 'never',
      publish: (messages) =>
        Promise.resolve(
          messages.map(({ key }) =>
            key === 'bad' ? { failed: new Error('no such customer'), retryAfterMs: Infinity } : 'published',
          ),
        ),
    });
    await one.start();
    await drained(settled);
    expect(await listDead(db)).toMatchObject([{ key: 'bad', attempts: 1, reason: 'no such customer' }]);
  });

  it('when its handler throws what cannot be read', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'odd');
    const { db } = fixture.database;
    const thrown = new Map<string, unknown>([
      ['null prototype', Object.create(null)],
      ['no message', Object.assign(new Error(), { message: undefined })],
      ['nothing', undefined],
      ['NUL', 'a\0b'],
    ]);
    await publish(...[...thrown.keys(), 'fine'].map((key) => ({ topic: 't', key, payload: 1 })));
    const one = relay({
      owner: 'odd',
      maxAttempts: 1,
      publish: {
        t: ({ key }) => {
          if (thrown.has(key)) throw thrown.get(key);
        },
      },
    });
    await one.start();
    await drained(settled);
    expect((await listDead(db)).map(({ key }) => key).sort()).toEqual([...thrown.keys()].sort());
  });

  it('when the sequence began anew, and an old dead letter has its number', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'anew');
    const { db } = fixture.database;
    const bury = async (): Promise<string> => {
      const [id = ''] = await publish({ topic: 't', key: 'k', payload: 1 });
      await using one = relay({
        owner: 'anew',
        publish: (messages) =>
          Promise.resolve(messages.map(() => ({ failed: new Error('no'), retryAfterMs: Infinity }))),
      });
      await one.start();
      await drained(settled);
      return id;
    };
    const first = await bury();
    await db.query('delete from outbox_key_block');
    // Simulates a restored dump without the state of the sequence.
    await db.query('alter table outbox_message alter seq restart with 1');
    const second = await bury();
    const [dead] = await listDead(db, { limit: 1 });
    expect((await listDead(db)).map(({ id }) => id).sort()).toEqual([first, second].sort());
    expect(await listDead(db, dead && { after: dead })).toHaveLength(1);
    expect(await redrive(db, [first, second])).toBe(2);
    expect((await db.query('select distinct seq from outbox_message')).rowCount).toBe(2);
  });

  it('when the database refuses the verdict on it', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'refused');
    const errors = events<RelayErrorEvent>(outboxEvents.error, 'refused');
    const { db } = fixture.database;
    await db.query(`alter table outbox_dead add check (key <> 'bad')`);
    const keys = ['a', 'bad', 'b'];
    await publish(...keys.map((key) => ({ topic: 't', key, payload: 1 })));
    const one = relay({
      owner: 'refused',
      maxAttempts: 1,
      backoff: { minMs: 180_000, maxMs: 180_000, jitter: 'none' },
      publish: (messages) => Promise.resolve(messages.map(() => ({ failed: new Error('no') }))),
    });
    await one.start();
    await errors.count(1);
    expect(errors.items[0]).toMatchObject({ during: 'settle', error: { code: '23514' } });
    await settled.count(1);
    expect((await listDead(db)).map(({ key }) => key).sort()).toEqual(['a', 'b']);
    await publish({ topic: 't', key: 'later', payload: 1 });
    await settled.count(2);
    expect(await listDead(db)).toHaveLength(3);
    expect((await db.query('select key from outbox_message')).rows).toEqual([{ key: 'bad' }]);
  });
});

it('an answer of the database that is lost counts no attempt twice', async () => {
  const { db } = fixture.database;
  const arrived = new Collector<Message>();
  const settled = events<RelaySettledEvent>(outboxEvents.settled, 'lossy');
  let writes = 0;
  /** Loses every second answer to the statement that counts attempts. */
  const lossy: SqlDatabase = {
    dialect: db.dialect,
    transaction: (work, options) => db.transaction(work, options),
    session: (work, options) => db.session(work, options),
    async query(text, values) {
      const result = await db.query<never>(text, values);
      if (text.includes('insert into outbox_dead') && writes++ % 2 === 0)
        throw new Error('the answer was lost');
      return result;
    },
  };
  await publish({ topic: 't', key: 'k', payload: 1 });
  const one = relay({
    owner: 'lossy',
    db: lossy,
    maxAttempts: 4,
    publish: {
      t: (message) => {
        arrived.add(message);
        throw new Error('no');
      },
    },
  } as Parameters<typeof relay>[0]);
  await one.start();
  await drained(settled);
  expect(arrived.items.map(({ attempts }) => attempts)).toEqual([0, 1, 2, 3]);
  expect(await listDead(db)).toMatchObject([{ attempts: 4 }]);
});
