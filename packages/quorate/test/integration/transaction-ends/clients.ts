// The ways in which a service begins and ends a transaction.
import { EntitySchema, MikroORM } from '@mikro-orm/postgresql';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPg } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { Kysely, MysqlDialect, PostgresDialect } from 'kysely';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres-3';
import type { SqlDatabase, SqlTransaction } from 'quorate/sql';
import { drizzleTransaction } from 'quorate/sql/drizzle';
import { knexTransaction } from 'quorate/sql/knex';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { mikroormTransaction } from 'quorate/sql/mikro-orm';
import { mysqlDatabase, mysqlTransaction } from 'quorate/sql/mysql2';
import { pgDatabase, pgPoolOn, pgTransaction } from 'quorate/sql/pg';
import { postgresTransaction } from 'quorate/sql/postgres';
import { typeormTransaction } from 'quorate/sql/typeorm';
import { DataSource } from 'typeorm';

/** Commits when `work` resolves, and rolls back when it throws. */
export type Client = (work: (tx: SqlTransaction) => Promise<unknown>) => Promise<unknown>;

export interface Clients {
  readonly db: SqlDatabase;
  /** Those whose commit waits for a call. */
  readonly waiting: Record<string, Client>;
  readonly others: Record<string, Client>;
  readonly close: () => Promise<unknown>;
}

/** The latest call. After a rollback to a savepoint, the transaction waits for it and commits. */
export const settled: { call?: Promise<unknown> } = {};
const goOn = (nested: Promise<unknown>) => nested.catch(() => settled.call);

function byHand(tx: () => SqlTransaction, send: (text: string) => Promise<unknown>): Client {
  let wrapper: SqlTransaction | undefined;
  return async (work) => {
    await send('begin');
    await work((wrapper ??= tx())).then(
      () => send('commit'),
      () => send('rollback'),
    );
  };
}

async function onBoth(db: SqlDatabase, url: string, kysely: Kysely<unknown>) {
  const isMysql = db.dialect === 'mysql';
  const builder = knex({ client: isMysql ? 'mysql2' : 'pg', connection: url });
  const typeorm = await new DataSource(
    isMysql ? { type: 'mariadb', url } : { type: 'postgres', url },
  ).initialize();
  const clients: Record<string, Client> = {
    'db.transaction': (work) => db.transaction(work),
    Kysely: (work) => kysely.transaction().execute((trx) => work(kyselyTransaction(trx))),
    Knex: (work) => builder.transaction((trx) => work(knexTransaction(trx))),
    TypeORM: (work) => typeorm.transaction((manager) => work(typeormTransaction(manager))),
  };
  return { clients, close: () => Promise.all([builder.destroy(), typeorm.destroy()]) };
}

export async function postgresClients(url: string): Promise<Clients> {
  const pool = new pg.Pool({ connectionString: url });
  const [db, client, drizzle] = [pgDatabase(pool), await pool.connect(), drizzleOnPg(pool)];
  const kysely = new Kysely<unknown>({ dialect: new PostgresDialect({ pool }) });
  const common = await onBoth(db, url, kysely);
  const [sql, sql3, underDrizzle] = [postgres(url), postgres3(url), postgres3(url)];
  const drizzle3 = drizzleOnPostgres(underDrizzle as unknown as typeof sql);
  const entities = [new EntitySchema({ name: 'Item', properties: { id: { type: 'int', primary: true } } })];
  const mikro = await MikroORM.init({ clientUrl: url, entities });
  return {
    db,
    waiting: {
      ...common.clients,
      pg: byHand(
        () => pgTransaction(client),
        (text) => client.query(text),
      ),
      'postgres 3': (work) => sql3.begin((trx) => work(postgresTransaction(trx))),
      'Drizzle on pg': (work) => drizzle.transaction((tx) => work(drizzleTransaction(tx))),
      'Drizzle on postgres 3': (work) => drizzle3.transaction((tx) => work(drizzleTransaction(tx))),
      MikroORM: (work) => mikro.em.fork().transactional((em) => work(mikroormTransaction(em))),
      async 'startTransaction of Kysely'(work) {
        const trx = await kysely.startTransaction().execute();
        await work(kyselyTransaction(trx)).then(
          () => trx.commit().execute(),
          () => trx.rollback().execute(),
        );
      },
      'a savepoint': (work) => db.transaction((tx) => goOn(tx.savepoint(() => work(tx)))),
      'a nested transaction of Drizzle': (work) =>
        drizzle.transaction((tx) => goOn(tx.transaction((inner) => work(drizzleTransaction(inner))))),
      'Drizzle in db.transaction': (work) =>
        db.transaction((tx) =>
          goOn(drizzleOnPg(pgPoolOn<pg.Pool>(tx)).transaction((inner) => work(drizzleTransaction(inner)))),
        ),
    },
    others: { 'postgres 4': (work) => sql.begin((trx) => work(postgresTransaction(trx))) },
    close() {
      client.release();
      return Promise.all([
        common.close(),
        mikro.close(),
        ...[sql, sql3, underDrizzle, pool].map((one) => one.end()),
      ]);
    },
  };
}

export async function mysqlClients(url: string): Promise<Clients> {
  const pool = createPool(url);
  const [db, connection, drizzle] = [mysqlDatabase(pool), await pool.getConnection(), drizzleOnMysql(pool)];
  const common = await onBoth(db, url, new Kysely({ dialect: new MysqlDialect({ pool: pool.pool }) }));
  return {
    db,
    waiting: {
      ...common.clients,
      mysql2: byHand(
        () => mysqlTransaction(connection),
        (text) => connection.query(text),
      ),
      Drizzle: (work) => drizzle.transaction((tx) => work(drizzleTransaction(tx))),
    },
    others: {},
    close: () => Promise.all([common.close(), pool.end()]),
  };
}
