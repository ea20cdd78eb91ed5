// @tier slow
import {
  createOutbox,
  createRelay,
  type Message,
  outboxEvents,
  OutboxNotMigratedError,
  outboxSchema,
  type PublishOutcome,
  redrive,
  type RelayLeasesEvent,
  type RelaySettledEvent,
} from '@quorate/outbox';
import { systemRuntime } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';
import { Collector, gate, openMysql, openSqlite, QUICK_HEARTBEATS, stealPartitions } from './support.js';

/** Resolves when a transaction of this database waits for a lock. */
async function untilSomebodyWaits(db: SqlDatabase<Dialect>): Promise<void> {
  const waiting =
    db.dialect === 'postgres'
      ? `select 1 from pg_locks l join pg_database d on d.oid = l.database
         where d.datname = current_database() and l.locktype = 'advisory' and not l.granted`
      : `select 1 from information_schema.innodb_trx t
         join information_schema.processlist p on p.id = t.trx_mysql_thread_id
         where p.db = database() and t.trx_state = 'LOCK WAIT'`;
  while ((await db.query(waiting)).rows.length === 0) {
    // innodb_trx is a cache, which is refreshed only after nobody has read it for a tenth of a second.
    if (db.dialect === 'mysql') await db.query('select sleep(0.2)');
  }
}

/** Statements that empty the outbox and let its numbers begin anew. */
const RESET = {
  postgres: ['truncate outbox_message restart identity'],
  mysql: ['truncate outbox_message'],
  sqlite: ['delete from outbox_message', 'delete from sqlite_sequence'],
};

describe.each(['postgres', 'mysql', 'sqlite'] as const)('on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const { outbox, publish, relay, events, drained, cleanup } = fixture;

  /** A relay whose messages are collected. */
  function collecting(options: Partial<Parameters<typeof relay>[0]> = {}): Collector<Message> {
    const arrived = new Collector<Message>();
    const one = relay({
      publish: (messages) => {
        arrived.add(...messages);
        return Promise.resolve(messages.map(() => 'published' as const));
      },
      ...options,
    });
    void one.start();
    return arrived;
  }

  it('delivers what was committed, as it was published, and nothing of what was rolled back', async () => {
    const payload = { amount: 12.5, text: 'żółć \u0000 "', nested: [null, true, { a: 1 }], big: 2 ** 53 - 1 };
    const refused = fixture.database.db.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 'order.placed', key: 'o-1', payload: 'never' });
      throw new Error('business says no');
    });
    await expect(refused).rejects.toThrow('business says no');
    const before = systemRuntime.now();
    const ids = await publish(
      { topic: 'order.placed', key: 'Żółw ', payload, headers: { traceparent: '00-ab-cd-01' }, id: 'mine' },
      { topic: 'order.paid', payload: null },
    );
    const arrived = collecting();
    await arrived.count(2);
    const [placed] = arrived.items.filter(({ topic }) => topic === 'order.placed');
    expect(placed).toMatchObject({
      id: 'mine',
      key: 'Żółw ',
      payload,
      headers: { traceparent: '00-ab-cd-01' },
      attempts: 0,
    });
    expect(Math.abs((placed?.createdAt ?? 0) - before)).toBeLessThan(60_000);
    expect(arrived.items.find(({ topic }) => topic === 'order.paid')).toMatchObject({
      key: ids[1],
      payload: null,
    });
  });

  it('messages of one key have the order of the commits, also when transactions overlap', async () => {
    const { db } = fixture.database;
    const begun = gate();
    const goOn = gate();
    const first = db.transaction(async (tx) => {
      await outbox.publish(tx, { topic: 't', key: 'k', payload: 1 });
      begun.open();
      await goOn.opened;
      await outbox.publish(tx, { topic: 't', key: 'k', payload: 2 });
    });
    await begun.opened;
    const second = publish({ topic: 't', key: 'k', payload: 3 });
    // SQLite has one connection here, whose transactions take turns.
    if (dialect !== 'sqlite') await untilSomebodyWaits(db);
    goOn.open();
    await Promise.all([first, second]);
    const arrived = collecting();
    await arrived.count(3);
    expect(arrived.items.map(({ payload }) => payload)).toEqual([1, 2, 3]);
  });

  it('publishes many messages in one call, in their order', async () => {
    const numbers = Array.from({ length: 300 }, (_, n) => n);
    await publish(...numbers.map((payload) => ({ topic: 't', key: `k${String(payload % 3)}`, payload })));
    const arrived = collecting({ batchSize: 50, maxInFlight: 100 });
    await arrived.count(300);
    for (const rest of [0, 1, 2])
      expect(
        arrived.items.map(({ payload }) => payload).filter((payload) => Number(payload) % 3 === rest),
      ).toEqual(numbers.filter((number) => number % 3 === rest));
  });

  it('hands over high priorities first', async () => {
    await publish(
      ...(['low', 'normal', 'high'] as const).flatMap((priority) =>
        ['a', 'b', 'c'].map((key) => ({ topic: 't', key, payload: priority, priority })),
      ),
    );
    const arrived = collecting({ batchSize: 1, maxInFlight: 1 });
    await arrived.count(9);
    expect(arrived.items.map(({ payload }) => payload)).toEqual(
      ['high', 'normal', 'low'].flatMap((priority) => [priority, priority, priority]),
    );
  });

  it('a scheduled message comes when it is due, and holds nobody up until then', async () => {
    const later = systemRuntime.now() + 3_600_000;
    await publish(
      { topic: 't', key: 'k', payload: 'in an hour', deliverAt: later },
      { topic: 't', key: 'k', payload: 'now' },
      { topic: 't', key: 'k', payload: 'soon', deliverAt: new Date(systemRuntime.now() + 100) },
    );
    const arrived = collecting({ pollMs: 3_600_000 });
    await arrived.count(2);
    expect(arrived.items.map(({ payload }) => payload)).toEqual(['now', 'soon']);
    expect(await outbox.status(fixture.database.db)).toMatchObject({ scheduled: 1 });
  });

  it('a relay whose partitions went to another one deletes nothing and blocks nothing', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'late');
    const handed = gate();
    const finish = gate();
    await publish({ topic: 't', key: 'a', payload: 1 }, { topic: 't', key: 'b', payload: 2 });
    const late = relay({
      owner: 'late',
      publish: async (messages) => {
        handed.open();
        await finish.opened;
        return messages.map(({ key }) => (key === 'a' ? 'published' : { failed: 'x' }));
      },
    });
    await late.start();
    await handed.opened;
    await stealPartitions(fixture.database.db);
    finish.open();
    await settled.count(1);
    expect(settled.items[0]).toMatchObject({ fenced: 2 });
    expect(await outbox.status(fixture.database.db)).toMatchObject({ pending: 2, blockedKeys: 0 });
  });

  it.each<[string, PublishOutcome]>([
    ['success', 'published'],
    ['failure', { failed: new Error('no'), retryAfterMs: Infinity }],
  ])('the %s of a message does not touch another that got its number after a restore', async (_, outcome) => {
    const { db } = fixture.database;
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'restored');
    const arrived = new Collector<Message>();
    const restored = gate<PublishOutcome>();
    await publish({ topic: 't', key: 'k', payload: 'old' });
    await relay({
      owner: 'restored',
      onError: () => {},
      async publish(messages) {
        arrived.add(...messages);
        return [messages[0]?.payload === 'old' ? await restored.opened : 'published'];
      },
    }).start();
    await arrived.count(1);
    for (const statement of RESET[dialect]) await db.query(statement);
    await publish({ topic: 't', key: 'k', payload: 'new' });
    restored.open(outcome);
    await drained(settled);
    expect(arrived.items).toMatchObject([
      { seq: 1, payload: 'old' },
      { seq: 1, payload: 'new' },
    ]);
  });

  it('status tells the lag in messages and in time', async () => {
    const { db } = fixture.database;
    await publish({ topic: 't', payload: 1 });
    await db.query(
      `update outbox_message set created_at = created_at - ${dialect === 'postgres' ? `interval '1 hour'` : '3600000'}`,
    );
    await publish({ topic: 't', payload: 2 });
    const { pending, oldestMs } = await outbox.status(db);
    expect([pending, Math.round(oldestMs / 3_600_000)]).toEqual([2, 1]);
  });

  it('two relays share the partitions, and one takes all again when the other closes', async () => {
    const changes = new Collector<RelayLeasesEvent>();
    cleanup(outboxEvents.leases.subscribe((event) => changes.add(event)));
    const publisher = (messages: readonly Message[]) =>
      Promise.resolve(messages.map(() => 'published' as const));
    const [a, b] = [0, 1].map(() => relay({ ...QUICK_HEARTBEATS, publish: publisher }));
    await a?.start();
    await b?.start();
    await changes.until(() => b?.status().partitions.length === 4 && a?.status().partitions.length === 4);
    await a?.close();
    await changes.until(() => b?.status().partitions.length === 8);
  });

  it('a dead message returns to its place, also when its priority is high', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'dead');
    const { db } = fixture.database;
    const [first = ''] = await publish(
      ...[1, 2].map((payload) => ({ topic: 't', key: 'k', payload, priority: 'high' as const })),
    );
    const refusing = createRelay({
      db,
      owner: 'dead',
      onError: () => {},
      publish: () => Promise.resolve([{ failed: 'no', retryAfterMs: Infinity }, 'skipped']),
    });
    await refusing.start();
    await settled.count(1);
    await refusing.close();
    expect(await outbox.status(db)).toMatchObject({ dead: 1, pending: 1, blockedKeys: 1 });
    expect(await redrive(db, [first])).toBe(1);
    const arrived = collecting({ owner: 'revived' });
    await arrived.count(2);
    expect(arrived.items.map(({ payload }) => payload)).toEqual([1, 2]);
    await drained(events<RelaySettledEvent>(outboxEvents.settled, 'revived'));
  });
});

it.each([
  ['mysql', openMysql],
  ['sqlite', openSqlite],
])('tables of an earlier version on %s are refused, and migrated while messages wait', async (_, open) => {
  await using database = await open();
  const { db } = database;
  await migrate(db, { ...outboxSchema, migrations: outboxSchema.migrations.slice(0, 1) });
  // These tables have no locks of single keys.
  await db.transaction((tx) =>
    createOutbox({ order: 'insert' }).publish(
      tx,
      [1, 2].map((payload) => ({ topic: 't', key: 'k', payload })),
    ),
  );
  const arrived = new Collector<unknown>();
  const newRelay = () => createRelay({ db, publish: { t: ({ payload }) => arrived.add(payload) } });
  await expect(newRelay().start()).rejects.toThrow(OutboxNotMigratedError);
  await migrate(db, outboxSchema);
  await using relay = newRelay();
  await relay.start();
  expect(await arrived.count(2)).toEqual([1, 2]);
});
