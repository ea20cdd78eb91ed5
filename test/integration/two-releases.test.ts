// @tier slow
// A released copy of the packages and today's share one process and one connection, and so the values of `processWide`.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInbox, createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { drizzleTransaction } from '@quorate/sql/drizzle';
import { knexTransaction } from '@quorate/sql/knex';
import { kyselyTransaction } from '@quorate/sql/kysely';
import { mysqlDatabase, mysqlTransaction } from '@quorate/sql/mysql2';
import { pgDatabase, pgTransaction } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { drizzle } from 'drizzle-orm/node-postgres';
import { build } from 'esbuild';
import knex from 'knex';
import { Kysely, PostgresDialect } from 'kysely';
import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { unpack } from '../../scripts/behaviour/tree.ts';
import { LAST_RELEASE } from '../../scripts/releases.ts';

const root = join(import.meta.dirname, '../..');
const today = {
  createInbox,
  createOutbox,
  drizzleTransaction,
  knexTransaction,
  kyselyTransaction,
  mysqlTransaction,
  pgTransaction,
};
type Copy = typeof today;

async function load(commit: string): Promise<Copy> {
  const tree = mkdtempSync(join(tmpdir(), 'quorate-release-'));
  try {
    unpack(root, commit, tree);
    mkdirSync(join(tree, 'node_modules'));
    symlinkSync(join(tree, 'packages'), join(tree, 'node_modules/@quorate'));
    const entries = ['outbox', 'sql/drizzle', 'sql/knex', 'sql/kysely', 'sql/mysql2', 'sql/pg'];
    const contents = entries.map((entry) => `export * from '@quorate/${entry}';`).join('\n');
    const outfile = join(tree, 'copy.cjs');
    await build({
      stdin: { contents, resolveDir: tree },
      outfile,
      bundle: true,
      platform: 'node',
      conditions: ['@quorate/source'],
      nodePaths: [join(root, 'node_modules')],
      logLevel: 'error',
    });
    return createRequire(import.meta.url)(outfile) as Copy;
  } finally {
    rmSync(tree, { recursive: true, force: true });
  }
}

const released = await load(LAST_RELEASE);

const [postgres, mysql] = [await freshDatabase('postgres'), await freshDatabase('mysql')];
const [pool, mysqlPool] = [new pg.Pool({ connectionString: postgres.url }), createPool(mysql.url)];
const databases = [pgDatabase(pool), mysqlDatabase(mysqlPool)];
for (const db of databases) for (const schema of [outboxSchema, inboxSchema]) await migrate(db, schema);
afterAll(async () => {
  await Promise.all([pool.end(), mysqlPool.end()]);
  await Promise.all([postgres.drop(), mysql.drop()]);
});

async function takeTopics() {
  const topics: string[] = [];
  for (const db of databases) {
    const { rows } = await db.query<{ topic: unknown }>('select topic from outbox_message');
    topics.push(...rows.map(({ topic }) => String(topic)));
    await db.query('delete from outbox_message');
  }
  return topics;
}

/** The copy that first wraps a connection leaves its state there, so each test gets a new one. */
function newPool() {
  const own = new pg.Pool({ connectionString: postgres.url, max: 1 });
  onTestFinished(() => own.end());
  return own;
}

type Work = (wrap: (copy: Copy) => SqlTransaction) => Promise<unknown>;

async function byHand(client: { query(text: string): Promise<unknown> }, work: () => Promise<unknown>) {
  await client.query('begin');
  await work().catch(async (error: unknown) => {
    await client.query('rollback');
    throw error;
  });
  await client.query('commit');
}

const CLIENTS: Record<string, (work: Work) => Promise<unknown>> = {
  async pg(work) {
    const client = await newPool().connect();
    onTestFinished(() => client.release());
    await byHand(client, () => work((copy) => copy.pgTransaction(client)));
  },
  async mysql2(work) {
    const connection = await createConnection(mysql.url);
    onTestFinished(() => connection.end());
    await byHand(connection, () => work((copy) => copy.mysqlTransaction(connection)));
  },
  Knex(work) {
    const builder = knex({ client: 'mysql2', connection: mysql.url });
    onTestFinished(() => builder.destroy());
    return builder.transaction((trx) => work((copy) => copy.knexTransaction(trx)));
  },
  Drizzle: (work) => drizzle(newPool()).transaction((tx) => work((copy) => copy.drizzleTransaction(tx))),
  Kysely: (work) =>
    new Kysely({ dialect: new PostgresDialect({ pool: newPool() }) })
      .transaction()
      .execute((trx) => work((copy) => copy.kyselyTransaction(trx))),
};

let ids = 0;
const publish = (copy: Copy, tx: SqlTransaction, topic: string) =>
  copy.createOutbox().publish(tx, { topic, id: String(ids++), payload: 1, onceForMs: 60_000 });

describe('beside the last release', () => {
  const pairs = [
    [released, today],
    [today, released],
  ] as const;

  describe.each(Object.entries(CLIENTS))('with %s', (_, transaction) => {
    test.each(Object.entries({ released, today }))(
      'the copies share their savepoints, %s first',
      async (_, first) => {
        await transaction(async (wrap) => {
          await publish(first, wrap(first), 'kept');
          for (const [one, other] of pairs) {
            const inbox = other.createInbox({ consumer: 'billing' });
            await inbox.once(wrap(one), String(ids++), () => publish(other, wrap(other), 'kept'));
            // MySQL would forget the outer savepoint if the inner one had its name.
            const failing = wrap(one).savepoint(async () => {
              await wrap(other).savepoint((inner) => publish(one, inner, 'undone'));
              throw new Error('sold out');
            });
            await expect(wrap(other).query('select 1')).rejects.toThrow('SAVEPOINT_BUSY');
            await expect(failing).rejects.toThrow('sold out');
          }
        });
        expect(await takeTopics()).toEqual(['kept', 'kept', 'kept']);
      },
    );

    test("a rollback undoes today's call on a client that the release has wrapped first", async () => {
      let published: Promise<unknown> | undefined;
      const failing = transaction(async (wrap) => {
        await publish(released, wrap(released), 'undone');
        published = publish(today, wrap(today), 'undone');
        throw new Error('sold out');
      });
      await expect(failing).rejects.toThrow('sold out');
      // On MySQL, a call resolves if only reads are left.
      await Promise.allSettled([published]);
      expect(await takeTopics()).toEqual([]);
    });
  });
});
