// The clients with their own handles, for tests that wrap a transaction themselves or send statements beside a call.
import { EntitySchema, MikroORM } from '@mikro-orm/postgresql';
import { freshDatabase } from '@quorate/testing';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPg } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/postgres-js';
import knex, { type Knex } from 'knex';
import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres-3';
import { createOutbox, inboxSchema, outboxSchema } from 'quorate/outbox';
import { migrate, type SqlDatabase, type SqlTransaction } from 'quorate/sql';
import { drizzleTransaction } from 'quorate/sql/drizzle';
import { knexTransaction } from 'quorate/sql/knex';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { mikroormTransaction } from 'quorate/sql/mikro-orm';
import { mysqlDatabase, mysqlTransaction } from 'quorate/sql/mysql2';
import { pgDatabase, pgTransaction } from 'quorate/sql/pg';
import { postgresTransaction } from 'quorate/sql/postgres';
import { typeormTransaction } from 'quorate/sql/typeorm';
import { DataSource } from 'typeorm';
import { afterAll } from 'vitest';

/** `read` sends a statement through the client itself. */
type Work = (handle: object, read: () => PromiseLike<unknown>) => Promise<unknown>;

export interface HandleClient {
  readonly wrap: (handle: object) => SqlTransaction;
  readonly transaction: (work: Work) => Promise<unknown>;
}

const READ = 'select 1';
const outbox = createOutbox();
let events = 0;

/** A call of two writes. */
export const publish = (tx: SqlTransaction, topic: string) =>
  outbox.publish(tx, { topic, id: String(events++), payload: 1, onceForMs: 60_000 });

function clientOf(
  wrap: (handle: never) => SqlTransaction,
  transaction: HandleClient['transaction'],
): HandleClient {
  return { wrap: (handle) => wrap(handle as never), transaction };
}

async function byHand(client: { query(text: string): Promise<unknown>; release(): void }, work: Work) {
  try {
    await client.query('begin');
    await work(client, () => client.query(READ));
    await client.query('commit');
  } catch (error) {
    await client.query('rollback');
    throw error;
  } finally {
    client.release();
  }
}

async function shopOn(
  db: SqlDatabase,
  url: string,
  kysely: Kysely<unknown>,
  own: Record<string, HandleClient>,
) {
  for (const schema of [outboxSchema, inboxSchema]) await migrate(db, schema);
  const isMysql = db.dialect === 'mysql';
  const builder = knex({ client: isMysql ? 'mysql2' : 'pg', connection: url });
  const typeorm = await new DataSource(
    isMysql ? { type: 'mariadb', url } : { type: 'postgres', url },
  ).initialize();
  afterAll(() => Promise.all([builder.destroy(), typeorm.destroy()]));
  const clients: Record<string, HandleClient> = {
    ...own,
    Kysely: clientOf(kyselyTransaction, (work) =>
      kysely.transaction().execute((trx) => work(trx, () => sql.raw(READ).execute(trx))),
    ),
    Knex: clientOf(knexTransaction, (work) =>
      builder.transaction((trx: Knex.Transaction) => work(trx, () => trx.raw(READ))),
    ),
    TypeORM: clientOf(typeormTransaction, (work) =>
      typeorm.transaction((manager) => work(manager, () => manager.query(READ))),
    ),
  };
  /** Removes the stored events, and returns their topics. */
  async function takeTopics() {
    const { rows } = await db.query<{ topic: unknown }>('select topic from outbox_message order by topic');
    await db.query('delete from outbox_message');
    return rows.map(({ topic }) => String(topic));
  }
  return { db, url, clients, takeTopics };
}

export async function postgresShop() {
  const database = await freshDatabase('postgres');
  const { url } = database;
  const pool = new pg.Pool({ connectionString: url });
  const [sql4, sql3, underDrizzle] = [postgres(url), postgres3(url), postgres3(url)];
  const entities = [new EntitySchema({ name: 'Item', properties: { id: { type: 'int', primary: true } } })];
  const mikro = await MikroORM.init({ clientUrl: url, entities });
  afterAll(async () => {
    await Promise.all([mikro.close(), ...[sql4, sql3, underDrizzle, pool].map((one) => one.end())]);
    await database.drop();
  });
  const drizzle3 = drizzleOnPostgres(underDrizzle as unknown as typeof sql4);
  return shopOn(pgDatabase(pool), url, new Kysely({ dialect: new PostgresDialect({ pool }) }), {
    pg: clientOf(pgTransaction, async (work) => byHand(await pool.connect(), work)),
    'postgres 3': clientOf(postgresTransaction, (work) =>
      sql3.begin((tx) => work(tx, () => tx.unsafe(READ))),
    ),
    'postgres 4': clientOf(postgresTransaction, (work) =>
      sql4.begin((tx) => work(tx, () => tx.unsafe(READ))),
    ),
    Drizzle: clientOf(drizzleTransaction, (work) =>
      drizzleOnPg(pool).transaction((tx) => work(tx, () => tx.execute(READ))),
    ),
    'Drizzle on postgres 3': clientOf(drizzleTransaction, (work) =>
      drizzle3.transaction((tx) => work(tx, () => tx.execute(READ))),
    ),
    MikroORM: clientOf(mikroormTransaction, (work) =>
      mikro.em.fork().transactional((em) => work(em, () => em.execute(READ))),
    ),
  });
}

export async function mysqlShop() {
  const database = await freshDatabase('mysql');
  const pool = createPool(database.url);
  afterAll(() => pool.end().then(() => database.drop()));
  const kysely = new Kysely<unknown>({ dialect: new MysqlDialect({ pool: pool.pool }) });
  return shopOn(mysqlDatabase(pool), database.url, kysely, {
    mysql2: clientOf(mysqlTransaction, async (work) => byHand(await pool.getConnection(), work)),
    'mysql2 with callbacks': clientOf(mysqlTransaction, async (work) => {
      const client = await pool.getConnection();
      await byHand(client, (_, read) => work(client.connection, read));
    }),
    Drizzle: clientOf(drizzleTransaction, (work) =>
      drizzleOnMysql(pool).transaction((tx) => work(tx, () => tx.execute(READ))),
    ),
  });
}
