// A commit that waits for a call must not harm the user's own work.
import { deferred } from '@quorate/runtime';
import { freshDatabase } from '@quorate/testing';
import { Kysely, PostgresDialect, sql } from 'kysely';
import pg from 'pg';
import { createInbox, createOutbox, inboxSchema, outboxSchema } from 'quorate/outbox';
import { migrate } from 'quorate/sql';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { pgDatabase, pgTransaction } from 'quorate/sql/pg';
import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';

const database = await freshDatabase('postgres');
const pool = new pg.Pool({ connectionString: database.url });
const [db, client] = [pgDatabase(pool), await pool.connect()];
for (const schema of [outboxSchema, inboxSchema]) await migrate(db, schema);
await db.query('create table orders (id int)');
beforeEach(() => db.query('delete from orders; delete from outbox_message; delete from outbox_once'));
afterAll(async () => {
  client.release();
  await pool.end();
  await database.drop();
});

const [outbox, inbox] = [createOutbox(), createInbox({ consumer: 'billing' })];
const EVENT = { topic: 'placed', id: 'one', payload: 1 };
const TWO_STATEMENTS = { ...EVENT, onceForMs: 60_000 };
const count = async (table: string) => (await db.query(`select from ${table}`)).rowCount;

async function beginOrder() {
  await client.query('begin; insert into orders values (1)');
  return pgTransaction(client);
}

test('a publish takes one statement, which a spy on the client sees', async () => {
  const tx = await beginOrder();
  const spy = vi.spyOn(client, 'query');
  onTestFinished(() => spy.mockRestore());
  await outbox.publish(tx, EVENT);
  expect(Reflect.get(client, 'query')).toHaveBeenCalledOnce();
  await client.query('commit');
});

test('the next transaction on the connection cannot undo a call that a commit with a callback overtook', async () => {
  const published = outbox.publish(await beginOrder(), TWO_STATEMENTS);
  await new Promise((resolve) => client.query('commit', resolve));
  await client.query('begin');
  await published;
  await client.query('rollback');
  expect([await count('orders'), await count('outbox_message')]).toEqual([1, 1]);
});

test('no statement of the user overtakes a commit that waits', async () => {
  const published = outbox.publish(await beginOrder(), TWO_STATEMENTS);
  await Promise.allSettled([client.query('commit'), client.query('select 1 / 0'), published]);
  expect([await count('orders'), await count('outbox_message')]).toEqual([1, 1]);
});

test('a commit fails if the call for which it waited has aborted the transaction', async () => {
  const published = createOutbox({ schema: 'missing' }).publish(await beginOrder(), EVENT);
  await Promise.all([
    expect(client.query('commit')).rejects.toThrow('TRANSACTION_ABORTED'),
    expect(published).rejects.toThrow('missing'),
  ]);
  expect((await client.query('select from orders')).rowCount).toBe(0);
});

test('a rollback does not wait for the work of an inbox, whose later statements are refused', async () => {
  const [tx, started, rolledBack] = [await beginOrder(), deferred(), deferred()];
  const once = inbox.once(tx, 'one', async () => {
    started.resolve();
    await rolledBack.promise;
    await tx.query('insert into orders values (2)');
  });
  await started.promise;
  await client.query('rollback');
  await beginOrder();
  rolledBack.resolve();
  await expect(once).rejects.toThrow('TRANSACTION_ENDED');
  await client.query('commit');
  expect((await db.query('select id from orders')).rows).toEqual([{ id: 1 }]);
});

test('a call outlives the rollback to a savepoint that its work has made', async () => {
  const once = inbox.once(await beginOrder(), 'two', async () => {
    await client.query('SAVEPOINT Mine');
    await client.query('rollback to mine');
    return 1;
  });
  expect(await once).toEqual({ outcome: 'executed', result: 1 });
  await client.query('commit');
});

test('a call that is rolled back and never awaited is no unhandled rejection', async () => {
  void outbox.publish(await beginOrder(), TWO_STATEMENTS);
  await client.query('rollback');
  expect((await client.query('select from outbox_message')).rowCount).toBe(0);
});

test.each([1, 2, 3])(
  'in Kysely, a call behind %i statements shares the fate of its transaction',
  async (length) => {
    const own = new pg.Pool({ connectionString: database.url, max: 1 });
    const kysely = new Kysely<unknown>({ dialect: new PostgresDialect({ pool: own }) });
    onTestFinished(() => kysely.destroy());
    // The first round finds a connection that is not watched yet.
    for (const fails of [true, true, false]) {
      let published: Promise<unknown> | undefined;
      const placed = kysely.transaction().execute((trx) => {
        const checks = Array.from({ length }, async () => {
          await sql`select 1`.execute(trx);
          if (fails) throw new Error('sold out');
        });
        return Promise.all([...checks, (published = outbox.publish(kyselyTransaction(trx), EVENT))]);
      });
      await Promise.allSettled([placed]);
      await Promise.allSettled([published]);
      expect(await count('outbox_message')).toBe(fails ? 0 : 1);
    }
  },
);
