// @tier slow
// Each ORM on a branch of `atomic`, beside a second database, with the toolkit's own writes in the same transaction.
import { PrismaPg } from '@prisma/adapter-pg';
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { fenceGuard, lockSchema } from '@quorate/distributed-lock/postgres';
import { createOutbox, outboxSchema } from '@quorate/outbox-and-event-sync';
import { errorCode } from '@quorate/runtime';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { drizzleTransaction } from '@quorate/sql/drizzle';
import { knexOn, knexTransaction } from '@quorate/sql/knex';
import { kyselyTransaction } from '@quorate/sql/kysely';
import { mysqlDatabase, mysqlPoolOn } from '@quorate/sql/mysql2';
import { pgDatabase, pgPoolOn } from '@quorate/sql/pg';
import { prismaOn, prismaPool, prismaTransaction } from '@quorate/sql/prisma';
import { typeormOn, typeormTransaction } from '@quorate/sql/typeorm';
import { barrier, barrierSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import { sql } from 'drizzle-orm';
import * as my from 'drizzle-orm/mysql-core';
import { drizzle as drizzleOnMysql, type MySql2Database } from 'drizzle-orm/mysql2';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import * as pgCore from 'drizzle-orm/pg-core';
import knex from 'knex';
import { type Generated, Kysely, MysqlDialect, PostgresDialect } from 'kysely';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { DataSource, type EntityManager, EntitySchema } from 'typeorm';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { PrismaClient } from '../../examples/existing-service/src/nestjs/generated/client.js';

const [left, right] = await Promise.all([
  freshDatabase('postgres', { twoPhase: true }),
  freshDatabase('mysql'),
]);
const pools = {
  postgres: new pg.Pool({ connectionString: left.url }),
  mysql: createPool({ uri: right.url }),
};
const dbs = { postgres: pgDatabase(pools.postgres), mysql: mysqlDatabase(pools.mysql) };
await Promise.all(
  Object.values(dbs).map(async (db) => {
    await db.query(
      `create table invoice (id serial primary key, customer text, cents int, status varchar(9) default 'open')`,
    );
    for (const schema of [outboxSchema, barrierSchema, lockSchema]) await migrate(db, schema);
  }),
);
await migrate(dbs.postgres, decisionSchema);
const participants = [sqlParticipant('postgres', dbs.postgres), sqlParticipant('mysql', dbs.mysql)] as const;
const manager = createTransactionManager({
  name: 'orms',
  participants,
  decisions: sqlDecisions(dbs.postgres),
});
const prisma = new PrismaClient({ adapter: new PrismaPg(prismaPool(pools.postgres)) });
const knexes = { postgres: knex({ client: 'pg' }), mysql: knex({ client: 'mysql2' }) };
const pgInvoice = pgCore.pgTable('invoice', { id: pgCore.serial(), cents: pgCore.integer() });
const myInvoice = my.mysqlTable('invoice', { id: my.serial().primaryKey(), cents: my.int() });
const invoices = new EntitySchema<{ id: number; cents: number }>({
  name: 'invoice',
  columns: { id: { type: 'int', primary: true, generated: true }, cents: { type: 'int' } },
});
const sources = {
  postgres: await new DataSource({ type: 'postgres', url: left.url, entities: [invoices] }).initialize(),
  mysql: await new DataSource({ type: 'mysql', url: right.url, entities: [invoices] }).initialize(),
};

beforeEach(async () => {
  for (const db of Object.values(dbs))
    for (const table of ['invoice', 'outbox_message']) await db.query(`delete from ${table}`);
});

afterAll(async () => {
  await manager.close();
  await prisma.$disconnect();
  for (const source of Object.values(sources)) await source.destroy();
  await Promise.all([pools.postgres.end(), pools.mysql.end()]);
  await Promise.all([left.drop(), right.drop()]);
});

/** An ORM as these tests use it. */
interface Orm {
  /** Inserts an invoice, and returns the id that the ORM reports. */
  insert(cents: number): PromiseLike<unknown>;
  /** The ORM's own transaction, and our adapter for it. */
  transaction(
    work: (orm: Orm, tx: SqlTransaction) => Promise<unknown>,
    isolation?: 'serializable',
  ): PromiseLike<unknown>;
}

const kysely = (
  db: Kysely<{ invoice: { id: Generated<number>; cents: number } }>,
  dialect: 'postgres' | 'mysql',
): Orm => ({
  async insert(cents) {
    const insert = db.insertInto('invoice').values({ cents });
    return dialect === 'mysql'
      ? (await insert.executeTakeFirst()).insertId
      : (await insert.returning('id').execute())[0]?.id;
  },
  transaction: (work, isolation) =>
    (isolation ? db.transaction().setIsolationLevel(isolation) : db.transaction()).execute((trx) =>
      work(kysely(trx, dialect), kyselyTransaction(trx, dialect)),
    ),
});
/** The methods that Drizzle has in one dialect or the other. */
type AnyDrizzle = NodePgDatabase & MySql2Database;
const drizzled = (db: AnyDrizzle, dialect: 'postgres' | 'mysql'): Orm => ({
  insert: async (cents) =>
    (
      await (dialect === 'mysql'
        ? db.insert(myInvoice).values({ cents }).$returningId()
        : db.insert(pgInvoice).values({ cents }).returning())
    )[0]?.id,
  transaction: (work, isolationLevel) =>
    db.transaction(
      (trx) => work(drizzled(trx as never, dialect), drizzleTransaction(trx, dialect)),
      isolationLevel && { isolationLevel },
    ),
});
const knexed = (db: knex.Knex): Orm => ({
  insert: async (cents) =>
    db.client.dialect === 'mysql'
      ? (await db('invoice').insert({ cents }))[0]
      : (await db('invoice').insert({ cents }, 'id'))[0].id,
  transaction: (work) => db.transaction((trx) => work(knexed(trx), knexTransaction(trx))),
});
const prismed = (db: Pick<typeof prisma, 'invoice' | '$transaction'>): Orm => ({
  insert: async (cents) => (await db.invoice.create({ data: { customer: 'a', cents } })).id,
  transaction: (work) => db.$transaction((trx) => work(prismed(trx), prismaTransaction(trx))),
});
const typeormed = (db: EntityManager): Orm => ({
  insert: async (cents) => (await db.save(invoices, { cents })).id,
  transaction: (work) => db.transaction((trx) => work(typeormed(trx), typeormTransaction(trx))),
});

type Use = (tx: SqlTransaction, work: (orm: Orm) => Promise<unknown>) => Promise<unknown>;
const orms: readonly (readonly [string, 'postgres' | 'mysql', Use])[] = [
  [
    'Kysely',
    'postgres',
    (tx, work) =>
      work(kysely(new Kysely({ dialect: new PostgresDialect({ pool: pgPoolOn(tx) }) }), 'postgres')),
  ],
  [
    'Kysely',
    'mysql',
    (tx, work) => work(kysely(new Kysely({ dialect: new MysqlDialect({ pool: mysqlPoolOn(tx) }) }), 'mysql')),
  ],
  ['Drizzle', 'postgres', (tx, work) => work(drizzled(drizzle(pgPoolOn<pg.Pool>(tx)) as never, 'postgres'))],
  [
    'Drizzle',
    'mysql',
    (tx, work) => work(drizzled(drizzleOnMysql(mysqlPoolOn<typeof pools.mysql>(tx)) as never, 'mysql')),
  ],
  ['Knex', 'postgres', (tx, work) => knexOn(tx, knexes.postgres, (trx) => work(knexed(trx)))],
  ['Knex', 'mysql', (tx, work) => knexOn(tx, knexes.mysql, (trx) => work(knexed(trx)))],
  ['TypeORM', 'postgres', (tx, work) => typeormOn(tx, sources.postgres, (db) => work(typeormed(db)))],
  ['TypeORM', 'mysql', (tx, work) => typeormOn(tx, sources.mysql, (db) => work(typeormed(db)))],
  ['Prisma', 'postgres', (tx, work) => prismaOn(tx, prisma, (client) => work(prismed(client)))],
];

const soldOut = () => Promise.reject(new Error('sold out'));
const column = async (dialect: 'postgres' | 'mysql', select: string) =>
  (await dbs[dialect].query(select)).rows.map((row) => Number(Object.values(row)[0]));
const amounts = (dialect: 'postgres' | 'mysql') =>
  column(dialect, 'select cents from invoice order by cents');

describe.each(orms)('%s on a branch in %s', (title, dialect, use) => {
  const other = dialect === 'postgres' ? 'mysql' : 'postgres';
  const atomic = (
    work: (orm: Orm, tx: SqlTransaction) => Promise<unknown>,
    after = () => Promise.resolve(),
  ) =>
    manager.atomic(participants, async ([postgres, mysql]) => {
      const branches = { postgres, mysql };
      await branches[other].query('insert into invoice (cents) values (9)');
      await use(branches[dialect], (orm) => work(orm, branches[dialect]));
      await after();
    });

  it('commits with the other database, and gets the answers of its driver', async () => {
    let id: unknown;
    await atomic(async (orm) => (id = await orm.insert(1)));
    expect(await column(dialect, 'select id from invoice')).toEqual([Number(id)]);
    expect(await amounts(other)).toEqual([9]);
  });

  it('keeps nothing of its own transaction when atomic rejects', async () => {
    const failed = atomic(async (orm) => orm.transaction(async (inner) => inner.insert(1)), soldOut);
    await expect(failed).rejects.toThrow('sold out');
    expect([await amounts(dialect), await amounts(other)]).toEqual([[], []]);
  });

  it('undoes its own failed transaction alone, also after an error of the server', async () => {
    await atomic(async (orm) => {
      await orm.insert(1);
      await expect(orm.transaction(async (inner) => inner.insert(2).then(soldOut))).rejects.toThrow(
        'sold out',
      );
      await expect(
        orm.transaction(async (inner, tx) => inner.insert(3).then(() => tx.query('select * from missing'))),
      ).rejects.toThrow();
      await orm.transaction(async (inner, tx) => {
        await inner.insert(4);
        await expect(
          tx.savepoint((nested) => nested.query('delete from invoice').then(soldOut)),
        ).rejects.toThrow('sold out');
      });
    });
    expect([await amounts(dialect), await amounts(other)]).toEqual([[1, 4], [9]]);
  });

  it.each(['the branch', 'its transaction'])(
    'takes outbox.publish, barrier and fenceGuard through %s',
    async (through) => {
      const key = `${title} ${through}`;
      const guarded = async (orm: Orm, tx: SqlTransaction, fence: number) => {
        await fenceGuard(tx, key, fence);
        await barrier(tx, { gid: key, branch: 'pay', op: 'run' }, async () => {
          await orm.insert(fence);
          await createOutbox().publish(tx, { topic: 'paid', payload: { fence } });
        });
      };
      const pay = (fence: number, after?: typeof soldOut) =>
        atomic(
          async (orm, branch) =>
            through === 'the branch'
              ? guarded(orm, branch, fence)
              : orm.transaction((inner, tx) => guarded(inner, tx, fence)),
          after,
        );
      await expect(pay(7, soldOut)).rejects.toThrow('sold out');
      await pay(5);
      await pay(6);
      await expect(pay(4)).rejects.toThrow(/fence/i);
      expect([await amounts(dialect), await amounts(other)]).toEqual([[5], [9, 9]]);
      expect(await column(dialect, 'select count(*) from outbox_message')).toEqual([1]);
    },
  );

  if (title !== 'Kysely' && title !== 'Drizzle') return;

  it('refuses an isolation level that a savepoint cannot have, and a statement beside its transaction', async () => {
    const codeOf = (error: Error) => errorCode(error) ?? errorCode(error.cause);
    await atomic(async (orm) => {
      expect(
        await orm.transaction(async (inner) => inner.insert(1), 'serializable').then(undefined, codeOf),
      ).toBe('TRANSACTION_CONTROL');
      await orm.transaction(async (inner) => {
        expect(await orm.insert(2).then(undefined, codeOf)).toBe('SAVEPOINT_BUSY');
        await inner.insert(3);
      });
    });
    expect(await amounts(dialect)).toEqual([3]);
  });
});

it("keeps an ORM's own parsers and columns of the same name, also in a plain transaction", async () => {
  const time = '2026-01-02 03:04:05.678901';
  const fields = { a: sql`1`, b: sql`2`, time: sql.raw(`timestamp '${time}'`) };
  const rows = await dbs.postgres.transaction(async (tx) =>
    drizzle(pgPoolOn<pg.Pool>(tx))
      .select(fields)
      .from(sql`(values (1)) one`),
  );
  expect(rows).toEqual([{ a: 1, b: 2, time }]);
});

it('refuses a Prisma whose work would run outside of the branch', async () => {
  const outside = new PrismaClient({ adapter: new PrismaPg(pools.postgres) });
  const failed = manager.atomic(participants, ([tx]) =>
    prismaOn(tx, outside, async (client) => prismed(client).insert(1)),
  );
  await expect(failed).rejects.toThrow('prismaPool');
  await outside.$disconnect();
  expect(await amounts('postgres')).toEqual([]);
});

it('keeps concurrent transactions of one Prisma apart, and leaves its other queries to the pool', async () => {
  const runs = [1, 2, 3, 4].map((cents) =>
    manager.atomic(participants, async ([tx]) => {
      await prismaOn(tx, prisma, async (client) => prismed(client).insert(cents));
      if (cents % 2 === 0) await soldOut();
    }),
  );
  await Promise.allSettled([
    ...runs,
    prisma.$transaction(async (client) => prismed(client).insert(5), { maxWait: 60_000, timeout: 60_000 }),
  ]);
  expect(await amounts('postgres')).toEqual([1, 3, 5]);
});
