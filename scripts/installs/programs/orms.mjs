// An order and its event in one transaction of the client that is named on the command line: both or none are there.
import assert from 'node:assert/strict';
import { createInbox, createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { isUniqueViolation, migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';

const url = process.env.DATABASE_URL;
const pool = new pg.Pool({ connectionString: url });

/** How to open each client: a function that runs work in a transaction, and one that closes the client. */
const CLIENTS = {
  async kysely() {
    const { Kysely, PostgresDialect } = await import('kysely');
    const { kyselyTransaction } = await import('@quorate/sql/kysely');
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
    return { run: (work) => db.transaction().execute((trx) => work(kyselyTransaction(trx))) };
  },
  async 'drizzle-orm'() {
    const { drizzle } = await import('drizzle-orm/node-postgres');
    const { drizzleTransaction } = await import('@quorate/sql/drizzle');
    return { run: (work) => drizzle(pool).transaction((tx) => work(drizzleTransaction(tx))) };
  },
  async knex() {
    const { default: knex } = await import('knex');
    const { knexTransaction } = await import('@quorate/sql/knex');
    const db = knex({ client: 'pg', connection: url });
    return { run: (work) => db.transaction((trx) => work(knexTransaction(trx))), close: () => db.destroy() };
  },
  async typeorm() {
    const { DataSource } = await import('typeorm');
    const { typeormTransaction } = await import('@quorate/sql/typeorm');
    const source = await new DataSource({ type: 'postgres', url }).initialize();
    return {
      run: (work) => source.transaction((manager) => work(typeormTransaction(manager))),
      close: () => source.destroy(),
    };
  },
  async '@mikro-orm/postgresql'() {
    const { EntitySchema, MikroORM } = await import('@mikro-orm/postgresql');
    const { mikroormTransaction } = await import('@quorate/sql/mikro-orm');
    const properties = { id: { type: 'int', primary: true } };
    const entities = [new EntitySchema({ name: 'Order', tableName: 'orders', properties })];
    const orm = await MikroORM.init({ clientUrl: url, entities });
    return {
      run: (work) => orm.em.fork().transactional((em) => work(mikroormTransaction(em))),
      close: () => orm.close(),
    };
  },
  async postgres() {
    const { default: postgres } = await import('postgres');
    const { postgresTransaction } = await import('@quorate/sql/postgres');
    const sql = postgres(url);
    return { run: (work) => sql.begin((trx) => work(postgresTransaction(trx))), close: () => sql.end() };
  },
};

const db = pgDatabase(pool);
await migrate(db, outboxSchema);
await migrate(db, inboxSchema);
await pool.query('create table orders (id int primary key)');

const outbox = createOutbox();
const inbox = createInbox({ consumer: 'orders' });
const { run, close } = await CLIENTS[process.argv[2]]();
const place = (id, fails) =>
  run(async (tx) => {
    const { outcome } = await inbox.once(tx, `request ${id}`, () =>
      tx.query('insert into orders values ($1)', [id]).then(() => undefined),
    );
    await outbox.publish(tx, { topic: 'order.placed', key: 'it’s $1, or ?', payload: { id, tags: ['"'] } });
    if (fails) throw new Error('no');
    return outcome;
  });

await assert.rejects(place(1, true), /no/);
assert.equal((await outbox.status(db)).pending, 0);
assert.equal(await place(1, false), 'executed');
assert.equal(await place(1, false), 'duplicate');
assert.equal((await outbox.status(db)).pending, 2);
const again = run((tx) => tx.query('insert into orders values (1)'));
await assert.rejects(again, isUniqueViolation);

await close?.();
await pool.end();
console.log('ok');
