// A MySQL or MariaDB database, the clients that begin transactions on it, and real deadlocks for them.
import { freshDatabase } from '@quorate/testing';
import { drizzle } from 'drizzle-orm/mysql2';
import knex from 'knex';
import { Kysely, MysqlDialect } from 'kysely';
import { createPool } from 'mysql2/promise';
import { idempotencySchema } from 'quorate/http';
import { inboxSchema } from 'quorate/outbox';
import { deferred } from 'quorate/runtime';
import { migrate, type SqlConnection, type SqlTransaction } from 'quorate/sql';
import { drizzleTransaction } from 'quorate/sql/drizzle';
import { knexTransaction } from 'quorate/sql/knex';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { mysqlDatabase, mysqlTransaction } from 'quorate/sql/mysql2';
import { typeormTransaction } from 'quorate/sql/typeorm';
import { barrierSchema } from 'quorate/tcc-saga';
import { DataSource } from 'typeorm';

/** Commits when `work` resolves, and rolls back when it throws. It never repeats. */
export type Client = <T>(work: (tx: SqlTransaction) => Promise<T>) => Promise<T>;
export const CLIENTS = ['Kysely', 'Knex', 'Drizzle', 'TypeORM', 'mysql2', 'db.transaction'] as const;
export type Site = Awaited<ReturnType<typeof openSite>>;

/** Each deadlock in flight has a table of its own, so that it has no third party. */
const ARENAS = 8;
const ROWS = 100;

export async function openSite() {
  const fresh = await freshDatabase('mysql');
  const { url } = fresh;
  const pool = createPool({ uri: url, connectionLimit: 30 });
  const db = mysqlDatabase(pool);
  for (const schema of [barrierSchema, inboxSchema, idempotencySchema]) await migrate(db, schema);
  await db.query(
    'create table effect (id int auto_increment primary key, name varchar(99), what varchar(99))',
  );
  const arenas = Array.from({ length: ARENAS }, (_, at) => `arena_${at}`);
  for (const arena of arenas) {
    await db.query(`create table ${arena} (id int primary key, n int not null default 0)`);
    await db.query(
      `insert into ${arena} (id) values ${Array.from({ length: ROWS }, (_, id) => `(${id})`).join()}`,
    );
  }

  const kysely = new Kysely({ dialect: new MysqlDialect({ pool: pool.pool }) });
  const builder = knex({ client: 'mysql2', connection: url });
  const typeorm = await new DataSource({ type: 'mariadb', url }).initialize();
  const clients: Record<(typeof CLIENTS)[number], Client> = {
    Kysely: (work) => kysely.transaction().execute((trx) => work(kyselyTransaction(trx))),
    Knex: (work) => builder.transaction((trx) => work(knexTransaction(trx))),
    Drizzle: (work) => drizzle(pool).transaction((tx) => work(drizzleTransaction(tx))),
    TypeORM: (work) => typeorm.transaction((manager) => work(typeormTransaction(manager))),
    async mysql2(work) {
      const connection = await pool.getConnection();
      try {
        await connection.beginTransaction();
        const result = await work(mysqlTransaction(connection));
        await connection.commit();
        return result;
      } catch (error) {
        await connection.rollback();
        throw error;
      } finally {
        connection.release();
      }
    },
    'db.transaction': (work) => db.transaction(work, { retry: 0 }),
  };

  /**
   * Makes `tx` the victim of a deadlock, and rejects with the server's error. InnoDB chooses the transaction that has changed fewer
   * rows. `onSent` runs when the fatal statement is on its way.
   */
  async function deadlock(tx: SqlConnection, onSent?: () => unknown): Promise<never> {
    const arena = arenas.pop() ?? 'no_arena_is_free';
    const isHeld = deferred();
    let rival: Promise<unknown> | undefined;
    try {
      await tx.query(`update ${arena} set n = n + 1 where id = 0`);
      rival = db.transaction(async (other) => {
        await other.query(`update ${arena} set n = n + 1 where id > 0`);
        isHeld.resolve();
        await other.query(`update ${arena} set n = n + 1 where id = 0`);
      });
      await Promise.race([isHeld.promise, rival]);
      const fatal = tx.query(`update ${arena} set n = n + 1 where id = 1`);
      onSent?.();
      await fatal;
    } finally {
      await rival;
      arenas.push(arena);
    }
    throw new Error('there was no deadlock');
  }

  return {
    db,
    clients,
    deadlock,
    /** Leaves an effect, and returns it. */
    async write(tx: SqlConnection, name: string, what: string): Promise<string> {
      await tx.query('insert into effect (name, what) values (?, ?)', [name, what]);
      return what;
    },
    async effectsOf(name: string): Promise<string[]> {
      const text = 'select what from effect where name = ? order by id';
      return (await db.query<{ what: string }>(text, [name])).rows.map(({ what }) => what);
    },
    async close(): Promise<void> {
      await Promise.all([builder.destroy(), typeorm.destroy(), pool.end()]);
      await fresh.drop();
    },
  };
}
