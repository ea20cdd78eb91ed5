// @tier slow
// Calls in and around the savepoints that a service makes by itself.
import { deferred } from '@quorate/runtime';
import { callIn } from '@quorate/sql/internal';
import { freshDatabase } from '@quorate/testing';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPg } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { declareTask, quorate } from 'quorate';
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from 'quorate/atomic-commit';
import { createInbox } from 'quorate/outbox';
import { migrate, type SqlTransaction } from 'quorate/sql';
import { type DrizzleTransaction, drizzleTransaction } from 'quorate/sql/drizzle';
import { knexTransaction } from 'quorate/sql/knex';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { mysqlDatabase } from 'quorate/sql/mysql2';
import { pgDatabase } from 'quorate/sql/pg';
import { afterAll, describe, expect, test } from 'vitest';

const soldOut = () => Promise.reject(new Error('sold out'));

function onPostgres(url: string) {
  const pool = new pg.Pool({ connectionString: url });
  const dialect = new PostgresDialect({ pool });
  return { pool, db: pgDatabase(pool), drizzle: drizzleOnPg(pool), dialect, client: 'pg' };
}

function onMysql(url: string) {
  const pool = createPool(url);
  const dialect = new MysqlDialect({ pool: pool.pool });
  return { pool, db: mysqlDatabase(pool), drizzle: drizzleOnMysql(pool), dialect, client: 'mysql2' };
}

describe.each(['postgres', 'mysql'] as const)('on %s', async (server) => {
  const database = await freshDatabase(server);
  const { pool, db, drizzle, dialect, client } = (server === 'mysql' ? onMysql : onPostgres)(database.url);
  const builder = knex({ client, connection: database.url });
  const q = await quorate({ db, sagas: [], start: false });
  const [ship, inbox] = [q.task(declareTask('ship')), createInbox({ consumer: 'billing' })];
  afterAll(async () => {
    await q.close();
    await Promise.all([builder.destroy(), pool.end()]);
    await database.drop();
  });

  const begin = (tx: SqlTransaction, id: string) =>
    ship.beginMany([{ id, input: 1, replace: true, labels: { shop: 'one' } }], { tx });

  type Work = (tx: SqlTransaction, undo: (part: () => Promise<void>) => Promise<unknown>) => Promise<void>;
  const withSql = (tx: SqlTransaction, work: Work) =>
    work(tx, async (part) => {
      await tx.query('SAVEPOINT Mine');
      await part();
      await tx.query('rollback to mine');
    });
  const clients: Record<string, (work: Work) => Promise<unknown>> = {
    'an SQL savepoint in db.transaction': (work) => db.transaction((tx) => withSql(tx, work)),
    // The shared PostgreSQL has no prepared transactions.
    ...(server === 'mysql' && {
      async 'an SQL savepoint in a branch'(work: Work) {
        await migrate(db, decisionSchema);
        const orders = sqlParticipant('orders', db);
        await using manager = createTransactionManager({
          name: 'savepoints',
          participants: [orders],
          decisions: sqlDecisions(db),
        });
        await manager.atomic([orders], ([tx]) => withSql(tx, work), { timeoutMs: 600_000 });
      },
    }),
    'an SQL savepoint in Knex': (work) => builder.transaction((trx) => withSql(knexTransaction(trx), work)),
    'a nested transaction of Knex': (work) =>
      builder.transaction((trx) =>
        work(knexTransaction(trx), (part) =>
          Promise.allSettled([trx.transaction(() => part().then(soldOut))]),
        ),
      ),
  };

  test.each(Object.entries(clients))('the rollback of %s undoes only the calls inside', async (name, run) => {
    const ids: string[] = [];
    await run(async (tx, undo) => {
      for (let delay = 0; delay < 20; delay++) {
        const id = `${name} ${String(delay)}`;
        ids.push(id);
        let ended: Promise<unknown> | undefined;
        await undo(async () => {
          ended = Promise.allSettled([begin(tx, id), ship.begin({ id: `${id}b`, input: 1, tx })]);
          for (let left = delay; left > 0; left--)
            await (left > 15 ? tx.query('select 1') : Promise.resolve());
        });
        await ended;
      }
      await inbox.once(tx, name, () => undo(() => Promise.resolve()).then(() => begin(tx, name)));
    });
    expect(await ship.count({ ids: ids.flatMap((id) => [id, `${id}b`]) })).toBe(0);
    expect(await ship.count({ ids: [name] })).toBe(1);
  });

  test('in Kysely, the rollback to a later savepoint does not refuse a call', async () => {
    await new Kysely<unknown>({ dialect }).connection().execute(async (kysely) => {
      // The connection is watched from its first call on.
      await kysely.transaction().execute((trx) => begin(kyselyTransaction(trx), 'first'));
      await kysely.transaction().execute(async (trx) => {
        const undone = deferred();
        const call = callIn(kyselyTransaction(trx), (tx) => undone.promise.then(() => begin(tx, 'earlier')));
        await sql`savepoint mine`.execute(trx);
        await sql`rollback to mine`.execute(trx);
        undone.resolve();
        await call;
      });
    });
    expect(await ship.count({ ids: ['earlier'] })).toBe(1);
  });

  test('a nested transaction of Drizzle leaves the savepoint of an inbox alone', async () => {
    await drizzle.transaction(async (trx: DrizzleTransaction) => {
      const once = (work: () => Promise<unknown>) => inbox.once(drizzleTransaction(trx), 'nested', work);
      await expect(once(() => trx.transaction(soldOut as never))).rejects.toThrow('sold out');
      expect(await once(() => trx.transaction((() => 1) as never))).toEqual({
        outcome: 'executed',
        result: 1,
      });
    });
  });

  test('a statement that a rollback gives up is no unhandled rejection', async () => {
    let ended: Promise<unknown> | undefined;
    const failing = db.transaction((tx) => {
      void tx.query(server === 'mysql' ? 'select sleep(1)' : 'select pg_sleep(1)');
      ended = Promise.allSettled([tx.query('select 1')]);
      return soldOut();
    });
    await expect(failing).rejects.toThrow('sold out');
    await ended;
  });
});
