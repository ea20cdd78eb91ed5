// Programs as the first release had them written, on real databases.
import { lockMigrations, lockSchema, pruneLeases } from '@quorate/distributed-lock/postgres';
import { sqlLogMigrations, sqlLogSchema } from '@quorate/durable-log/sql';
import {
  createInbox,
  createOutbox,
  createRelay,
  inboxMigrations,
  inboxSchema,
  listDead,
  outboxMigrations,
  outboxMigrationsWith,
  outboxSchema,
} from '@quorate/outbox-and-event-sync';
import { migrate, sqlConnection } from '@quorate/sql';
import { mysqlConnection, mysqlDatabase } from '@quorate/sql/mysql2';
import { pgConnection, pgDatabase } from '@quorate/sql/pg';
import {
  barrierMigrations,
  barrierSchema,
  createCoordinator,
  defineTcc,
  pruneBarrier,
  tccSagaMigrations,
  tccSagaSchema,
} from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { afterAll, beforeEach, expect, it, onTestFinished } from 'vitest';

const [postgres, maria] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
const pool = new pg.Pool({ connectionString: postgres.url });
const mariaPool = mysql.createPool(maria.url);
const db = pgDatabase(pool);
afterAll(async () => {
  await Promise.all([pool.end(), mariaPool.end()]);
  await Promise.all([postgres.drop(), maria.drop()]);
});

const SETS = [
  [outboxSchema, outboxMigrations],
  [inboxSchema, inboxMigrations],
  [tccSagaSchema, tccSagaMigrations],
  [barrierSchema, barrierMigrations],
  [lockSchema, lockMigrations],
  [sqlLogSchema, sqlLogMigrations],
] as const;
for (const [{ name }, migrations] of SETS) await migrate(db, { name, migrations });
await migrate(mysqlDatabase(mariaPool), { name: inboxSchema.name, migrations: inboxMigrations });

const outbox = createOutbox();
const message = (key: string) => ({ topic: 'order.placed', key, payload: {} });
const waiting = async () =>
  (await db.query<{ key: string }>('select key from outbox_message')).rows.map(({ key }) => key);
const NO_TRANSACTION = { code: 'INVALID_OPTION', option: 'tx' };
beforeEach(() => db.query('delete from outbox_message'));

it('the lists of migrations make the tables of today', async () => {
  for (const [schema] of SETS) expect(await migrate(db, schema)).toEqual({ applied: [] });
  expect(outboxMigrationsWith({ partitions: 16 })).toEqual(outboxMigrations);
  expect(outboxMigrationsWith({ partitions: 4 })).not.toEqual(outboxMigrations);
});

it.each([
  ['pgConnection', pgConnection],
  [
    'sqlConnection',
    (client: pg.Pool | pg.PoolClient) =>
      sqlConnection('postgres', (text, values = []) => client.query(text, [...values])),
  ],
])("%s publishes within the caller's transaction, and nowhere else", async (_, connect) => {
  const client = await pool.connect();
  onTestFinished(() => client.release());
  const connection = connect(client);
  for (const end of ['commit', 'rollback']) {
    await connection.query('begin');
    await outbox.publish(connection, message(end));
    await connection.query(end);
  }
  for (const outside of [connection, connect(pool)]) {
    const both = await Promise.allSettled(['one', 'two'].map((key) => outbox.publish(outside, message(key))));
    expect(both).toMatchObject([{ reason: NO_TRANSACTION }, { reason: NO_TRANSACTION }]);
    expect((await outside.query('select 1 as one')).rows).toEqual([{ one: 1 }]);
  }
  expect(await waiting()).toEqual(['commit']);
});

it("mysqlConnection marks a message within the caller's transaction, and nowhere else", async () => {
  const inbox = createInbox({ consumer: 'mailer' });
  const client = await mariaPool.getConnection();
  onTestFinished(() => client.release());
  let runs = 0;
  const handle = (connection: ReturnType<typeof mysqlConnection>) =>
    inbox.once(connection, 'message', () => ++runs);
  await expect(handle(mysqlConnection(client))).rejects.toMatchObject(NO_TRANSACTION);
  await expect(handle(mysqlConnection(mariaPool))).rejects.toMatchObject(NO_TRANSACTION);
  for (const end of ['rollback', 'commit', 'commit']) {
    await client.query('begin');
    await handle(mysqlConnection(client));
    await client.query(end);
  }
  expect(runs).toBe(2);
});

it('a pool without `on` is a pool', async () => {
  const plain = pgDatabase({
    totalCount: 0,
    query: (text, values) => pool.query(text, values),
    connect: () => pool.connect(),
  });
  expect((await plain.transaction((tx) => tx.query('select 1 as one'))).rows).toEqual([{ one: 1 }]);
});

it('`hints` wake a relay, and end with it', async () => {
  let wake: (() => void) | undefined;
  const published: unknown[] = [];
  const relay = createRelay({
    db,
    pollMs: 3_600_000,
    publish: { 'order.placed': ({ key }) => void published.push(key) },
    hints(given) {
      wake = given;
      return Promise.resolve(() => Promise.resolve((wake = undefined)));
    },
  });
  await relay.start();
  await expect.poll(() => wake).toBeDefined();
  await db.transaction((tx) => outbox.publish(tx, message('hinted')));
  wake?.();
  await expect.poll(() => published).toEqual(['hinted']);
  await relay.close();
  expect(wake).toBeUndefined();
});

it('a page of dead messages may begin after a place without an id', async () => {
  await db.query(`insert into outbox_dead (partition, seq, key_hash, id, topic, key, payload, headers, attempts, reason, created_at)
    select 0, n, 0, 'dead-' || n, 'topic', 'key', '{}', '{}', 1, 'failed', now() from generate_series(1, 3) n`);
  expect((await listDead(db, { after: { partition: 0, seq: 2 } })).map(({ id }) => id)).toEqual(['dead-3']);
});

it('pruneLeases takes `idleMs` and `limit`', async () => {
  await db.query(`insert into quorate_lock (key, fence, state, changed_at)
    select int4send(n), 1, '', now() - n * interval '1 hour' from generate_series(1, 5) n`);
  const options = { idleMs: 2.5 * 3_600_000, limit: 2 };
  expect([await pruneLeases(db, options), await pruneLeases(db, options)]).toEqual([2, 1]);
  await expect(pruneLeases(db, { idleMs: 1 })).rejects.toMatchObject({ option: 'idleMs' });
});

it('pruneBarrier and a coordinator delete no more than `limit`', async () => {
  await db.query(`insert into tx_barrier (gid, branch, op, seq, reason, created_at)
    select 'gid-' || n, 'branch', 'try', 0, 'try', now() - interval '1 day' from generate_series(1, 3) n`);
  expect(await pruneBarrier(db, { olderThanMs: 1_000, limit: 2 })).toBe(2);

  const nothing = () => undefined;
  const definition = defineTcc({
    name: 'order',
    deadlineMs: 600_000,
    branches: { stock: { try: nothing, confirm: nothing, cancel: nothing } },
  });
  await using coordinator = createCoordinator({ db, definitions: [definition] });
  coordinator.start();
  for (const id of ['a', 'b', 'c']) {
    await coordinator.begin(definition, { id, input: null });
    await coordinator.wait(id);
  }
  expect(await coordinator.prune({ olderThanMs: 0, limit: 2 })).toBe(2);
});
