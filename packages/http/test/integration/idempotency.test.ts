// @tier slow
import { deferred } from '@quorate/runtime';
import { type Dialect, inSchema, migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { kyselyTransaction } from '@quorate/sql/kysely';
import { countingRelay } from '@quorate/testing';
import { Kysely, MysqlDialect, PostgresDialect, sql, type Transaction } from 'kysely';
import { createPool } from 'mysql2';
import { Pool } from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { createIdempotency, idempotencySchema, pruneIdempotencyKeys } from '../../src/index.js';
import { connect, DIALECTS, effects, openDatabase, type TestDatabase } from '../databases.js';
import { idempotencyTrial } from '../fuzz/idempotency-trial.js';

interface Tables {
  effect: { name: string };
}

const ann = { scope: 'ann' };
const post = (key: string, body = '{}'): Request =>
  new Request('http://shop.test/orders', { method: 'POST', headers: { 'idempotency-key': key }, body });
const order =
  (name: string, status = 201) =>
  async (tx: SqlTransaction<Dialect>): Promise<Response> => {
    await tx.query(`insert into effect values ('${name}')`);
    return new Response(name, { status });
  };

describe.each(DIALECTS)('idempotency keys on %s', (dialect) => {
  let opened: TestDatabase;
  let db: SqlDatabase<Dialect>;
  beforeAll(async () => {
    opened = await openDatabase(dialect);
    db = opened.db;
  });
  afterAll(() => opened[Symbol.asyncDispose]());
  beforeEach(async () => {
    await db.query('delete from effect');
    await db.query('delete from quorate_idempotency_key');
  });

  it('commit the key, the writes and the response together, under random crashes and repeats', async () => {
    const kinds = new Set<string>();
    for (let seed = 1; seed <= (dialect === 'sqlite' ? 10 : 2); seed++)
      for (const kind of Object.keys(await idempotencyTrial(db, seed))) kinds.add(kind);
    expect([...kinds]).toEqual(expect.arrayContaining(['201', '422', 'replayed', 'crashed']));
  });

  it('answer 409 while the first request runs, and its response afterwards', async () => {
    const [here, there] = [createIdempotency({ db }), createIdempotency({ db })];
    const [begun, finish] = [deferred(), deferred()];
    const first = here.run(post('k'), ann, async (tx) => {
      begun.resolve();
      await finish.promise;
      return order('first')(tx);
    });
    await begun.promise;
    // SQLite has one writer, so there a repeat in another process waits for its turn.
    for (const replica of dialect === 'sqlite' ? [here] : [here, there]) {
      const repeat = await replica.run(post('k'), ann, order('second'));
      expect([repeat.status, repeat.headers.get('retry-after')]).toEqual([409, '1']);
    }
    if (dialect !== 'sqlite')
      expect((await there.run(post('k'), { scope: 'bob' }, order('bob'))).status).toBe(201);
    finish.resolve();
    await first;
    const repeats = [here, here, there, there].map((replica) => replica.run(post('k'), ann, order('third')));
    for (const repeat of await Promise.all(repeats)) expect(await repeat.text()).toBe('first');
    expect(await effects(db)).toEqual(dialect === 'sqlite' ? ['first'] : ['bob', 'first']);
  });

  it('keep their table in a schema', async () => {
    const own = inSchema(db, 'shop');
    const idempotency = createIdempotency({ db: own });
    await expect(idempotency.run(post('k'), ann, order('early'))).rejects.toMatchObject({
      code: 'SCHEMA_MISSING',
    });
    await migrate(own, idempotencySchema);
    for (const name of ['first', 'second']) await idempotency.run(post('k'), ann, order(name));
    await createIdempotency({ db }).run(post('k'), ann, order('neighbour'));
    expect(await effects(db)).toEqual(['first', 'neighbour']);
    await db.query(
      `update shop${dialect === 'postgres' ? '.' : '_'}quorate_idempotency_key set expires_at = 0`,
    );
    await expect(pruneIdempotencyKeys(own, { olderThanMs: 60_000 })).rejects.toMatchObject({
      option: 'pruneIdempotencyKeys.olderThanMs',
    });
    expect([await pruneIdempotencyKeys(db), await pruneIdempotencyKeys(own)]).toEqual([0, 1]);
  });

  if (dialect === 'sqlite') return;

  it('work in the transaction of an ORM', async () => {
    const kysely = new Kysely<Tables>({
      dialect:
        dialect === 'postgres'
          ? new PostgresDialect({ pool: new Pool({ connectionString: opened.url }) })
          : new MysqlDialect({ pool: createPool({ uri: opened.url }) }),
    });
    const idempotency = createIdempotency<Transaction<Tables>>({
      required: false,
      transaction: (work) => kysely.transaction().execute((trx) => work(kyselyTransaction(trx), trx)),
    });
    const run = async (name: string, status: number): Promise<string> => {
      const response = await idempotency.run(post('k'), ann, async (trx) => {
        await trx.insertInto('effect').values({ name }).execute();
        return new Response(name, { status });
      });
      return response.text();
    };
    const answers = [await run('failed', 500), await run('first', 201), await run('second', 201)];
    const withoutKey = (name: string, statement: string): Promise<Response> =>
      idempotency.run(new Request('http://shop.test/', { method: 'POST' }), ann, async (trx) => {
        await trx.insertInto('effect').values({ name }).execute();
        await sql
          .raw(statement)
          .execute(trx)
          .catch(() => undefined);
        return new Response();
      });
    await withoutKey('keyless', 'select 1');
    // On MySQL, a caught deadlock leaves the connection as a rollback does.
    await expect(
      withoutKey('lost', dialect === 'postgres' ? 'select 1 / 0' : 'rollback'),
    ).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
    await kysely.destroy();
    expect(answers).toEqual(['failed', 'first', 'first']);
    expect(await effects(db)).toEqual(['first', 'keyless']);
  });

  if (dialect === 'mysql')
    it('of strangers do not wait for a repeat that took over from a rolled-back request', async () => {
      const [here, there] = [createIdempotency({ db }), createIdempotency({ db })];
      const isWaiting = `select sleep(0.02) from information_schema.processlist
        where info like '%insert ignore%' and db = database() and id <> connection_id()`;
      const stranger = (): Promise<Response> => here.run(post('k'), { scope: 'bob' }, order('bob'));
      let repeat: Promise<Response> | undefined;
      await here.run(post('k'), ann, async () => {
        repeat = there.run(post('k'), ann, stranger);
        await expect.poll(async () => (await db.query(isWaiting)).rowCount).toBe(1);
        return new Response(null, { status: 503 });
      });
      expect([(await repeat)?.status, await effects(db)]).toEqual([201, ['bob']]);
    });

  it('add two round trips to a transaction, and on PostgreSQL one for the role', async () => {
    await using relay = await countingRelay(opened.url);
    await using counted = connect(dialect, relay.url);
    let keys = 0;
    /** The fewest of several runs, because the first ones connect and prepare, and MySQL restarts a slow claim. */
    const trips = async (run: () => Promise<unknown>): Promise<number> => {
      const counts: number[] = [];
      for (let turn = 0; turn < 8; turn++) {
        const before = relay.trips;
        await run();
        // Waits for what the adapter sends after the commit.
        await counted.db.query('select 1');
        counts.push(relay.trips - before);
      }
      return Math.min(...counts);
    };
    const inOwn = createIdempotency({ transaction: (work) => counted.db.transaction((tx) => work(tx, tx)) });
    const inOurs = createIdempotency({ db: counted.db });
    const added = dialect === 'postgres' ? 3 : 2;
    const plain = await trips(() => counted.db.transaction(order('x')));
    expect(await trips(() => inOwn.run(post(String(keys++)), ann, order('x')))).toBe(plain + added);
    // MySQL takes the limits of a transaction in statements of their own.
    const limits = dialect === 'mysql' ? { idleTimeoutMs: 30_000 } : {};
    const limited = await trips(() => counted.db.transaction(order('x'), limits));
    expect(await trips(() => inOurs.run(post(String(keys++)), ann, order('x')))).toBe(limited + added);
    expect(await trips(() => inOurs.run(post('0'), ann, order('x')))).toBe(limited + 1);
  });
});
