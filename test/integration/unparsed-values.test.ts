// Parts that read values from PostgreSQL and store none, on clients that leave every value as text. releases.test.ts has the others.
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { createLocks } from '@quorate/distributed-lock';
import { lockSchema, sessionLockBackend, transactionLock } from '@quorate/distributed-lock/postgres';
import { createOutboxSlot, outboxSlotStatus } from '@quorate/outbox-and-event-sync';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { pgChanges } from '@quorate/sql/pg-changes';
import { isolated, TWO_PHASE } from '@quorate/testing';
import pg from 'pg';
import { afterAll, expect, test } from 'vitest';

const server = await isolated('postgres', { settings: TWO_PHASE });
const settings = { connectionString: server.url, types: { getTypeParser: () => String } };
const pool = new pg.Pool(settings).on('error', () => undefined);
const db = pgDatabase(pool);
afterAll(async () => {
  await pool.end();
  await server.stop();
});

test('locks of sessions and of transactions are granted once', async () => {
  await migrate(db, lockSchema);
  await using locks = createLocks(sessionLockBackend(db));
  await using others = createLocks(sessionLockBackend(db));
  expect((await locks.acquire('report')).fence).toBeTypeOf('number');
  expect(await others.tryAcquire('report')).toBeUndefined();
  await db.transaction(async (tx) => {
    await transactionLock(tx, 'invoice', { waitMs: 0 });
    const second = pgDatabase(pool).transaction((other) => transactionLock(other, 'invoice', { waitMs: 0 }));
    await expect(second).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  });
});

test('a branch that writes through a function takes part in the commit', async () => {
  await migrate(db, decisionSchema);
  await db.query('create table booking (name text)');
  await db.query(
    `create function book(text) returns int language sql as 'insert into booking values ($1) returning 1'`,
  );
  const both = [sqlParticipant('flights', db), sqlParticipant('hotels', db)] as const;
  await using manager = createTransactionManager({
    name: 'trip',
    participants: both,
    decisions: sqlDecisions(db),
  });
  await manager.atomic(both, async ([flights, hotels]) => {
    await flights.query(`select book('flight')`);
    await hotels.query(`select book('hotel')`);
  });
  expect((await db.query('select name from booking order by 1')).rows).toEqual([
    { name: 'flight' },
    { name: 'hotel' },
  ]);
  // The table also has a row for the manager's epoch.
  const ofBoth = `select outcome from tx_decision where id like 'quorate/trip/%' and receipts::jsonb ?& array['flights', 'hotels']`;
  expect((await db.query(ofBoth)).rows).toEqual([{ outcome: 'commit' }]);
});

test('a watcher learns that an entry expired', async () => {
  await migrate(db, configSchema);
  const backend = postgresBackend(db, { pollMs: 10 });
  await backend.publish([{ key: 'naming/a', value: '1', ttlMs: 100 }]);
  for await (const event of backend.watch('naming/', 1)) {
    if (event.type === 'current') continue;
    expect(event).toMatchObject({ removed: [{ key: 'naming/a', expired: true }] });
    break;
  }
});

test('the status of a slot has a boolean and a number', async () => {
  await createOutboxSlot(db, 'messages');
  expect(await outboxSlotStatus(db, 'messages')).toEqual({
    active: false,
    lagBytes: expect.any(Number) as number,
  });
});

test('a copy knows the key and the published columns of a table', async () => {
  await db.query(`create table product (id int primary key, name text, na text); insert into product values (1, 'tea', 'x');
    create publication search for table product (id, name)`);
  const connect = () => new pg.Client({ ...settings, replication: 'database' } as pg.ClientConfig);
  for await (const { changes } of pgChanges({
    connect,
    slot: 'search',
    publication: 'search',
    snapshot: true,
  })) {
    const columns = [
      { name: 'id', key: true },
      { name: 'name', key: false },
    ];
    expect(changes).toMatchObject([{ row: { id: '1', name: 'tea' }, table: { columns } }]);
    break;
  }
});
