// @tier slow
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { boundedDatabase, workLimits, workTransaction } from '@quorate/sql/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { cuttingRelay, freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import { describe, it, type TestContext } from 'vitest';

const DRIVERS = {
  pg(url: string, max: number) {
    const pool = new pg.Pool({ connectionString: url, max, idleTimeoutMillis: 0 });
    return { db: pgDatabase(pool), end: () => pool.end() };
  },
  postgres(url: string, max: number) {
    const sql = postgres(url, { max, onnotice: () => {} });
    return { db: postgresDatabase(sql), end: () => sql.end({ timeout: 0 }) };
  },
  mysql2(url: string, max: number) {
    const pool = createPool({ uri: url, connectionLimit: max });
    return { db: mysqlDatabase(pool), end: () => pool.end() };
  },
};
const DEADLINE = { code: 'DEADLINE_EXCEEDED' };

describe.concurrent.each(['pg', 'postgres', 'mysql2'] as const)('a silent server, with %s', (driver) => {
  /** With a pool of one, every later statement hangs unless the silent connection was really dropped. */
  async function setUp({ onTestFinished }: TestContext, max = 1) {
    const database = await freshDatabase(driver === 'mysql2' ? 'mysql' : 'postgres');
    const relay = await cuttingRelay(database.url);
    const [through, direct] = [DRIVERS[driver](relay.url, max), DRIVERS[driver](database.url, 2)];
    onTestFinished(async () => {
      await relay.close();
      await Promise.allSettled([through.end(), direct.end()]);
      await database.drop();
    });
    await through.db.query('create table account (id integer primary key, balance integer)');
    await through.db.query('insert into account values (1, 0)');
    return { relay, db: through.db, direct: direct.db };
  }
  const balance = async (db: SqlDatabase) =>
    (await db.query('select balance from account')).rows[0]?.['balance'];

  it('ends a statement, a transaction and a session at their deadlines, and frees their connections', async (context) => {
    const { relay, db } = await setUp(context);
    const calls = [
      () => db.query('select 1', [], { timeoutMs: 200 }),
      () => db.transaction((tx) => tx.query('select 1'), { statementTimeoutMs: 200 }),
      () => db.session((session) => session.query('select 1'), { statementTimeoutMs: 200 }),
    ];
    for (const call of calls) {
      relay.cut();
      await context.expect(call()).rejects.toMatchObject(DEADLINE);
      context.expect(await balance(db)).toBe(0);
    }
  });

  it('ends a statement that has outlived its transaction', async (context) => {
    const { relay, db } = await setUp(context);
    const outcome = deferred<unknown>();
    const failed = db.transaction(
      (tx) => {
        relay.cut();
        tx.query('select 1').then(outcome.resolve, outcome.resolve);
        return Promise.reject(new Error('left early'));
      },
      { statementTimeoutMs: 4_000 },
    );
    await context.expect(failed).rejects.toThrow('left early');
    context.expect(await outcome.promise).toBeInstanceOf(Error);
  });

  it('calls a COMMIT without an answer unknown, and does not wait for a ROLLBACK for ever', async (context) => {
    const { relay, db } = await setUp(context);
    const cut = () => Promise.resolve().then(() => relay.cut());
    await context.expect(db.transaction(cut, { statementTimeoutMs: 4_000 })).rejects.toMatchObject({
      code: 'UNKNOWN_OUTCOME',
      cause: DEADLINE,
    });
    const stop = new AbortController();
    const aborted = db.transaction(() => cut().then(() => stop.abort(new Error('closing'))), {
      signal: stop.signal,
    });
    await context.expect(aborted).rejects.toThrow('closing');
    context.expect(await balance(db)).toBe(0);
  });

  it('has the server release the rows of a process that vanished inside a transaction', async (context) => {
    const { relay, db, direct } = await setUp(context);
    const stop = new AbortController();
    const gone = deferred();
    const doomed = db.transaction(
      async (tx) => {
        await tx.query('update account set balance = 100');
        await relay.vanish().then(gone.resolve);
        await new Promise(() => {});
      },
      { idleTimeoutMs: 4_000, signal: stop.signal },
    );
    await Promise.race([gone.promise, doomed]);
    await direct.query('update account set balance = balance + 1');
    context.expect(await balance(direct)).toBe(1);
    stop.abort();
    await doomed.catch(() => {});
  });

  it('keeps a transaction whose work is slow, also inside a savepoint', async (context) => {
    const { db } = await setUp(context);
    await workTransaction(db, workLimits(6_000), (tx) =>
      tx.savepoint(async (inner) => {
        await sleep(systemRuntime, 7_000);
        await inner.query('update account set balance = 7');
      }),
    );
    context.expect(await balance(db)).toBe(7);
  });

  it('leaves no limit on a connection that goes back to the pool', async (context) => {
    const { db } = await setUp(context);
    const text =
      driver === 'mysql2' ? 'select @@session.wait_timeout' : 'show idle_in_transaction_session_timeout';
    const before = (await db.query(text)).rows;
    const inside = await db.transaction((tx) => tx.query(text), { idleTimeoutMs: 77_000 });
    await db.transaction(() => Promise.reject(new Error('no')), { idleTimeoutMs: 88_000 }).catch(() => {});
    context.expect(inside.rows).not.toEqual(before);
    context.expect((await db.query(text)).rows).toEqual(before);
  });

  it('bounds the statements of a wrapper that drops their options', async (context) => {
    const { relay, db } = await setUp(context);
    const wrapper = { ...db, dialect: db.dialect, query: (text: string) => db.query(text) } as SqlDatabase;
    relay.cut();
    const bounded = boundedDatabase(wrapper, { statementTimeoutMs: 100, idleTimeoutMs: 1_000 });
    await context.expect(bounded.query('select 1')).rejects.toMatchObject(DEADLINE);
  });

  // The third driver neither counts its idle connections nor tells of a loss.
  if (driver === 'postgres') return;

  it('drops all silent connections of a pool after one deadline', async (context) => {
    const { relay, db } = await setUp(context, 5);
    const five = () => Array.from({ length: 5 });
    const all = deferred();
    let count = 0;
    await Promise.all(five().map(() => db.session(() => (++count === 5 && all.resolve(), all.promise))));
    relay.cut();
    await context.expect(db.query('select 1', [], { timeoutMs: 200 })).rejects.toMatchObject(DEADLINE);
    // These have no deadline, as the service's own.
    context.expect(await Promise.all(five().map(() => balance(db)))).toEqual([0, 0, 0, 0, 0]);
  });

  it('gives the reason for a lost connection to the statements that follow', async (context) => {
    const { db, direct } = await setUp(context);
    const lost = deferred<Error>();
    const session = db.session(
      async (connection) => {
        const [own, end] =
          driver === 'pg'
            ? ['pg_backend_pid()', 'select pg_terminate_backend(ID)']
            : ['connection_id()', 'kill ID'];
        const { rows } = await connection.query(`select ${own} as id`);
        await direct.query(end.replace('ID', String(rows[0]?.['id'])));
        await lost.promise;
        await connection.query('select 1');
      },
      { onLost: lost.resolve },
    );
    const error: unknown = await session.catch((thrown: unknown) => thrown);
    context.expect(error).toBe(await lost.promise);
    if (driver === 'pg') context.expect(error).toMatchObject({ code: '57P01' });
  });
});
