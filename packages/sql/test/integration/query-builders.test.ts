// @tier slow
import { EntitySchema as MikroSchema, MikroORM } from '@mikro-orm/postgresql';
import type { SqlTransaction } from '@quorate/sql';
import { drizzleTransaction } from '@quorate/sql/drizzle';
import { knexTransaction } from '@quorate/sql/knex';
import { kyselyTransaction } from '@quorate/sql/kysely';
import { mikroormTransaction } from '@quorate/sql/mikro-orm';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase, postgresTransaction } from '@quorate/sql/postgres';
import { typeormTransaction } from '@quorate/sql/typeorm';
import { freshDatabase } from '@quorate/testing';
import { drizzle } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { CamelCasePlugin, Kysely, PostgresDialect } from 'kysely';
import pg from 'pg';
import postgres from 'postgres';
import { DataSource } from 'typeorm';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';

const database = await freshDatabase('postgres');
const pool = new pg.Pool({ connectionString: database.url });
const db = pgDatabase(pool);
await db.query('create table orders (id int primary key)');
await db.query('create table message (id int primary key, body json, tags text[], bytes bytea)');
const sql = postgres(database.url, { onnotice: () => undefined });
const knexClient = knex({ client: 'pg', connection: database.url });
const kysely = new Kysely<{ orders: { id: number } }>({ dialect: new PostgresDialect({ pool }) });
const dataSource = await new DataSource({ type: 'postgres', url: database.url }).initialize();
const mikro = await MikroORM.init({
  clientUrl: database.url,
  entities: [
    new MikroSchema({
      name: 'Order',
      tableName: 'orders',
      properties: { id: { type: 'int', primary: true } },
    }),
  ],
  discovery: { warnWhenNoEntities: false },
});

beforeEach(async () => {
  await db.query('truncate orders, message');
});
afterAll(async () => {
  await Promise.all([sql.end(), knexClient.destroy(), dataSource.destroy(), mikro.close()]);
  await pool.end();
  await database.drop();
});

type Work = (tx: SqlTransaction) => Promise<void>;

/** How a service runs a transaction with each client, with an order of its own in it. */
const clients: readonly (readonly [string, (work: Work) => Promise<unknown>])[] = [
  [
    'Kysely',
    (work) =>
      kysely.transaction().execute(async (trx) => {
        await trx.insertInto('orders').values({ id: 1 }).execute();
        await work(kyselyTransaction(trx));
      }),
  ],
  [
    'Drizzle on pg',
    (work) =>
      drizzle(pool).transaction(async (tx) => {
        await tx.execute('insert into orders values (1)');
        await work(drizzleTransaction(tx));
      }),
  ],
  [
    'Drizzle on postgres',
    (work) =>
      drizzleOnPostgres(sql).transaction(async (tx) => {
        await tx.execute('insert into orders values (1)');
        await work(drizzleTransaction(tx));
      }),
  ],
  [
    'Knex',
    (work) =>
      knexClient.transaction(async (trx) => {
        await trx('orders').insert({ id: 1 });
        await work(knexTransaction(trx));
      }),
  ],
  [
    'TypeORM',
    (work) =>
      dataSource.transaction(async (manager) => {
        await manager.query('insert into orders values ($1)', [1]);
        await work(typeormTransaction(manager));
      }),
  ],
  [
    'MikroORM',
    (work) =>
      mikro.em.fork().transactional(async (em) => {
        await em.insert('Order', { id: 1 });
        await work(mikroormTransaction(em));
      }),
  ],
  [
    'postgres',
    (work) =>
      sql.begin(async (trx) => {
        await trx`insert into orders values (1)`;
        await work(postgresTransaction(trx));
      }),
  ],
  [
    'the database over postgres',
    (work) =>
      postgresDatabase(sql).transaction(async (tx) => {
        await tx.query('insert into orders values (1)');
        await work(tx);
      }),
  ],
];

async function counts(): Promise<unknown> {
  const { rows } = await db.query(
    'select (select count(*)::int from orders) as orders, (select count(*)::int from message) as messages',
  );
  return rows[0];
}

const body = { item: 'it’s $1, or ? maybe' };
/** As the packages of this toolkit write: text that is cast, arrays, bytes, and a count of rows that decides. */
async function write(tx: SqlTransaction, id: number): Promise<void> {
  const inserted = await tx.query<{ item: string; tag: string }>(
    `insert into message (id, body, tags, bytes) select $1::int, b::text::json, $3::text[], $4::bytea
      from unnest($2::text[]) as b returning body ->> 'item' as item, tags[2] as tag`,
    [id, [JSON.stringify(body)], ['a', 'b"\\,'], Buffer.from([0, 255])],
  );
  expect(inserted.rows).toEqual([{ item: body.item, tag: 'b"\\,' }]);
  expect(inserted.rowCount).toBe(1);
  const again = await tx.query('insert into message (id) values ($1) on conflict do nothing returning id', [
    id,
  ]);
  expect(again.rows).toEqual([]);
  expect(
    (
      await tx.query('update message set tags = null where id = $1 and bytes = $2', [
        id,
        Buffer.from([0, 255]),
      ])
    ).rowCount,
  ).toBe(1);
}

describe.each(clients)('a transaction of %s', (_, run) => {
  test('commits and rolls back what is written through it', async () => {
    const place = (fails: boolean) =>
      run(async (tx) => {
        await write(tx, 1);
        if (fails) throw new Error('no');
      });
    await expect(place(true)).rejects.toThrow('no');
    expect(await counts()).toEqual({ orders: 0, messages: 0 });
    await place(false);
    expect(await counts()).toEqual({ orders: 1, messages: 1 });
  });

  test('has savepoints that undo their own effects only', async () => {
    await run(async (tx) => {
      await write(tx, 1);
      const failed = tx.savepoint(async (inner) => {
        await inner.query('insert into message (id) values (2)');
        await inner.query('insert into message (id) values (1)');
      });
      await expect(failed).rejects.toThrow();
      await tx.savepoint((inner) => inner.query('insert into message (id) values (3)'));
    });
    const { rows } = await db.query<{ id: number }>('select id from message order by id');
    expect(rows.map(({ id }) => id)).toEqual([1, 3]);
  });
});

test('what is no transaction is refused, with the way to get one', () => {
  expect(() => kyselyTransaction(kysely as never)).toThrow('db.transaction().execute((trx) => ...)');
  expect(() => drizzleTransaction(drizzle(pool) as never)).toThrow('db.transaction((tx) => ...)');
  expect(() => knexTransaction(knexClient as never)).toThrow('knex.transaction((trx) => ...)');
  expect(() => typeormTransaction(dataSource.manager)).toThrow('dataSource.transaction((manager) => ...)');
  expect(() => mikroormTransaction(mikro.em.fork())).toThrow('em.transactional((em) => ...)');
  expect(() => postgresTransaction(sql as never)).toThrow('sql.begin((sql) => ...)');
});

test('the database over postgres runs transactions again, and survives an abort during a statement', async () => {
  const other = postgresDatabase(sql);
  let runs = 0;
  await other.transaction(async (tx) => {
    await tx.query('insert into orders values (1)');
    if (++runs === 1) await tx.query(`do $$ begin raise exception 'again' using errcode = '40001'; end $$`);
  });
  expect(runs).toBe(2);
  const stop = new AbortController();
  const stopped = other.transaction(
    async (tx) => {
      await tx.query('insert into orders values (2)');
      const sleeping = tx.query('select pg_sleep(60)');
      stop.abort(new Error('enough'));
      await sleeping;
    },
    { signal: stop.signal },
  );
  await expect(stopped).rejects.toThrow('enough');
  expect((await other.query('select id from orders')).rows).toEqual([{ id: 1 }]);
});

test('columns keep their names with clients that rename them', async () => {
  const camel = postgres(database.url, { transform: postgres.camel });
  const wrapping = knex({ client: 'pg', connection: database.url, postProcessResponse: () => [] });
  const text = 'select 7 as message_id';
  const read = async (tx: SqlTransaction) => (await tx.query(text)).rows[0]?.['message_id'];
  const results = [
    await postgresDatabase(camel).transaction(read),
    await camel.begin((trx) => read(postgresTransaction(trx))),
    await drizzleOnPostgres(camel).transaction((tx) => read(drizzleTransaction(tx))),
    await kysely
      .withPlugin(new CamelCasePlugin())
      .transaction()
      .execute((trx) => read(kyselyTransaction(trx))),
    await wrapping.transaction((trx) => read(knexTransaction(trx))),
  ];
  expect(results).toEqual([7, 7, 7, 7, 7]);
  expect((await postgresDatabase(camel).query(text)).rows).toEqual([{ messageId: 7 }]);
  await Promise.all([camel.end(), wrapping.destroy()]);
});
