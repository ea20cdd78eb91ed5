// @tier slow
import { createOutbox, createRelay, type Message, outboxSchema } from '@quorate/outbox';
import { inSchema, migrate } from '@quorate/sql';
import { pgDatabase, pgEvents, pgTransaction } from '@quorate/sql/pg';
import { freshDatabase, isolated } from '@quorate/testing';
import pg from 'pg';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { Collector } from './support.js';

const PATIENT = { timeout: 40_000, interval: 20 };

// PostgreSQL's own default. The shared server allows two-phase commit.
const server = await isolated('postgres', { settings: { max_prepared_transactions: '0' } });
afterAll(() => server.stop());

/** A relay with default options on a pool of one connection. `relayUrl` may lead through a pooler. */
async function stage(url = server.url, relayUrl = url) {
  const admin = new pg.Pool({ connectionString: url });
  const pool = new pg.Pool({ connectionString: relayUrl, max: 1 });
  await migrate(inSchema(pgDatabase(admin), 'shop'), outboxSchema);
  const db = inSchema(pgDatabase(pool), 'shop');
  const arrived = new Collector<Message>();
  const errors: unknown[] = [];
  const relay = createRelay({
    db,
    onError: (error) => errors.push(error),
    publish: {
      placed: (message) => {
        arrived.add(message);
      },
    },
  });
  await relay.start();
  const rowsOf = async (text: string) => (await admin.query(text)).rowCount;
  return {
    relay,
    arrived,
    errors,
    admin,
    publish: () => db.transaction((tx) => createOutbox().publish(tx, { topic: 'placed', payload: 1 })),
    notifies: async () => (await rowsOf('select from shop.outbox_settings where notify_until > now()')) === 1,
    listeners: (columns = '') =>
      rowsOf(
        `select ${columns} from pg_stat_activity where datname = current_database() and query like 'listen "%'`,
      ),
    async [Symbol.asyncDispose]() {
      await relay.close();
      await admin.query('drop schema shop cascade');
      await Promise.all([pool.end(), admin.end()]);
    },
  };
}

it('is notified on a connection beside the pool, which it replaces when it is lost and ends when it closes', async () => {
  await using on = await stage();
  await vi.waitUntil(on.notifies, PATIENT);
  expect(await on.listeners('pg_terminate_backend(pid)')).toBe(1);
  await on.publish();
  await vi.waitUntil(() => on.arrived.items.length === 1, PATIENT);
  await on.admin.query(`update shop.outbox_settings set notify_until = '-infinity'`);
  await vi.waitUntil(on.notifies, PATIENT);
  await vi.waitUntil(async () => (await on.listeners()) === 1, PATIENT);
  await on.relay.close();
  await vi.waitUntil(async () => (await on.listeners()) === 0, PATIENT);
  expect(on.errors).toEqual([]);
});

it('turns notifications off while many come, and tells the other relays', async () => {
  await using on = await stage();
  await vi.waitUntil(on.notifies, PATIENT);
  const other = await on.admin.connect();
  const heard: unknown[] = [];
  other.on('notification', ({ payload }) => heard.push(payload));
  await other.query('listen "shop.quorate_outbox"');
  await other.query(`select pg_notify('shop.quorate_outbox', n::text) from generate_series(1, 200) as n`);
  await vi.waitUntil(() => heard.includes('off'), PATIENT);
  other.release(true);
  await vi.waitUntil(on.notifies, PATIENT);
  expect(on.errors).toEqual([]);
});

it('is notified from outside of the transactions that publish, and else by one of them at a time', async () => {
  await using on = await stage();
  await vi.waitUntil(on.notifies, PATIENT);
  const [other, own] = [await on.admin.connect(), await on.admin.connect()];
  const hints: unknown[] = [];
  other.on('notification', ({ payload = '' }) => hints.push(payload.split(' ')[0]));
  await other.query('listen "shop.quorate_outbox"');
  const inOwnTransaction = async (options = {}) => {
    await own.query('begin');
    await createOutbox({ schema: 'shop', ...options }).publish(pgTransaction(own), {
      topic: 'placed',
      payload: 1,
    });
    await own.query('commit');
  };
  await on.publish();
  await inOwnTransaction({ notifyThrough: pgDatabase(on.admin) });
  await inOwnTransaction();
  const inSql = () => own.query(`select shop.outbox_publish('placed', 'key', '1')`);
  await inSql();

  // A transaction has notified, and holds the locks of all moments.
  await other.query(`begin; select shop.outbox_notify('');
    select pg_advisory_xact_lock(classid::int, -n) from pg_locks, generate_series(2, 242) as n
    where locktype = 'advisory' and pid = pg_backend_pid()`);
  await inSql();
  await other.query('rollback');
  await vi.waitUntil(() => on.arrived.items.length === 5 && hints.length >= 4, PATIENT);
  for (const client of [other, own]) client.release(true);
  // A notification within a transaction has no payload.
  expect(hints.toSorted()).toEqual(['', 'committed', 'soon', 'soon']);
});

it('is notified by a script that ends its pool right after the commit, and by one beside a relay of another database', async () => {
  await using on = await stage();
  await vi.waitUntil(on.notifies, PATIENT);
  await on.admin.query('create database second');
  const connectionString = Object.assign(new URL(server.url), { pathname: '/second' }).href;
  const [pool, own] = [new pg.Pool({ connectionString }), new pg.Client({ connectionString })];
  await own.connect();
  onTestFinished(() => own.end());
  const db = pgDatabase(pool, { schema: 'shop' });
  await migrate(db, outboxSchema);
  const hints: unknown[] = [];
  own.on('notification', ({ payload = '' }) => hints.push(payload.split(' ')[0]));
  await own.query(`listen "shop.quorate_outbox"; update shop.outbox_settings set notify_until = 'infinity'`);
  const [outbox, message] = [createOutbox({ schema: 'shop' }), { topic: 'placed', payload: 1 }];
  await db.transaction((tx) => outbox.publish(tx, message));
  await pool.end();
  await own.query('begin');
  await outbox.publish(pgTransaction(own), message);
  await own.query('commit');
  await expect.poll(() => hints, PATIENT).toEqual(['committed', '']);
});

it('polls without a word behind a pooler that swallows notifications', async () => {
  await using pooler = await isolated('pgbouncer', { settings: { upstream: server.url } });
  await using on = await stage(server.url, pooler.url);
  for (let count = 1; count <= 3; count++) {
    await on.publish();
    await vi.waitUntil(() => on.arrived.items.length === count, PATIENT);
  }
  expect([await on.notifies(), on.errors]).toEqual([false, []]);
});

it('asks for no notifications where a transaction that publishes may be prepared', async () => {
  await using database = await freshDatabase('postgres', { twoPhase: true });
  const listening = new Collector<unknown>();
  onTestFinished(pgEvents.listener.subscribe((event) => listening.add(event)));
  await using on = await stage(database.url);
  await vi.waitUntil(() => listening.items.length > 0, PATIENT);
  await vi.waitUntil(async () => (await on.listeners()) === 0, PATIENT);
  const name = `'${new URL(database.url).pathname}'`;
  await on.admin.query(
    `begin; select shop.outbox_publish('placed', 'key', '1'); prepare transaction ${name}`,
  );
  await on.admin.query(`commit prepared ${name}`);
  await vi.waitUntil(() => on.arrived.items.length === 1, PATIENT);
});
