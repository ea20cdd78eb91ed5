// @tier slow
import { deferred } from '@quorate/runtime';
import { detached } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type DatabaseOptions, inSchema, type SqlDatabase } from '@quorate/sql';
import {
  aroundDirectCall,
  boundedDatabase,
  keptForGood,
  workLimits,
  workTransaction,
} from '@quorate/sql/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2';
import pg from 'pg';
import postgres from 'postgres';
import { describe, expect, it, onTestFinished } from 'vitest';

/** Each opens a pool of three, and returns a way to make databases on it and a way to end it. */
const POOLS: Record<
  string,
  (url: string) => [(options: DatabaseOptions) => SqlDatabase, () => Promise<void>]
> = {
  pg(url) {
    const pool = new pg.Pool({ connectionString: url, max: 3 });
    return [(options) => pgDatabase(pool, options), () => pool.end()];
  },
  postgres(url) {
    const sql = postgres(url, { max: 3 });
    return [(options) => postgresDatabase(sql, options), () => sql.end()];
  },
  mysql2(uri) {
    const pool = createPool({ uri, connectionLimit: 3 });
    return [(options) => mysqlDatabase(pool, options), () => pool.promise().end()];
  },
};

const PATIENT = { timeout: 40_000, interval: 10 };
const limits = workLimits();

describe.each(Object.entries(POOLS))('on a pool of %s', (name, open) => {
  async function stage() {
    const fresh = await freshDatabase(name === 'mysql2' ? 'mysql' : 'postgres');
    const [make, end] = open(fresh.url);
    onTestFinished(() => end().then(() => fresh.drop()));
    const runtime = createVirtualRuntime();
    return { runtime, database: () => make({ runtime }) };
  }

  it.each([
    ['quick', 1],
    ['slow', 20_000],
  ])('%s work can read through the pool beside its transaction', async (_, lastsMs) => {
    const { runtime, database } = await stage();
    const mayRead = deferred();
    let [inside, most] = [0, 0];
    const work = async (): Promise<void> => {
      most = Math.max(most, ++inside);
      await mayRead.promise;
      await database().query('select 1');
      inside--;
    };
    const all = Array.from({ length: 12 }, () =>
      workTransaction(boundedDatabase(inSchema(database(), 'shop'), limits), limits, work),
    );
    await expect.poll(() => inside, PATIENT).toBe(2);
    // One that gives up must neither take a place nor free one.
    const impatient = workTransaction(database(), workLimits(1), work).catch((error: unknown) => error);
    await runtime.advance(lastsMs);
    expect(await impatient).toMatchObject({ name: 'DeadlineError' });
    // A further transaction would have begun within these round trips.
    for (let trip = 0; trip < 20; trip++) await database().query('select 1');
    mayRead.resolve();
    await Promise.all(all);
    expect(most).toBe(2);
  });

  it("work that does not show as nested waits until its deadline, and the error names the pool's size", async () => {
    const { runtime, database } = await stage();
    const mayCall = deferred();
    let inside = 0;
    const outer = async (): Promise<unknown> => {
      inside++;
      await mayCall.promise;
      return detached(() => workTransaction(database(), workLimits(2_000), () => Promise.resolve(1)));
    };
    const all = Promise.allSettled([1, 2].map(() => workTransaction(database(), limits, outer)));
    await expect.poll(() => inside, PATIENT).toBe(2);
    mayCall.resolve();
    await runtime.advance(2_000);
    // The first that fails frees a connection, which the other may still get in time.
    expect((await all).find(({ status }) => status === 'rejected')).toMatchObject({
      reason: { name: 'DeadlineError', message: expect.stringContaining('the pool has a size of 3') },
    });
  });

  it.each<[string, (db: SqlDatabase) => Promise<unknown>]>([
    ['a nested transaction', (db) => workTransaction(db, limits, () => Promise.resolve())],
    ['a statement', (db) => db.query('select 1')],
    ['a plain transaction', (db) => db.transaction(() => Promise.resolve())],
  ])('%s that jams the pool fails after three seconds, and the others go on', async (_, call) => {
    const { runtime, database } = await stage();
    const [mayCall, isJammed] = [deferred(), deferred()];
    let inside = 0;
    const nested = (): Promise<unknown> => {
      isJammed.resolve();
      return call(database());
    };
    const outer = async (): Promise<unknown> => {
      inside++;
      await mayCall.promise;
      return workTransaction(database(), limits, nested);
    };
    const all = Promise.allSettled([1, 2].map(() => workTransaction(database(), limits, outer)));
    await expect.poll(() => inside, PATIENT).toBe(2);
    mayCall.resolve();
    await isJammed.promise;
    await runtime.advance(3_000);
    expect((await all).toSorted((a, b) => a.status.localeCompare(b.status))).toMatchObject([
      { status: 'fulfilled' },
      { reason: { code: 'POOL_JAMMED', message: expect.stringContaining('the pool has a size of 3') } },
    ]);
  });

  it.each([2, 12])('%i transactions run nested ones without a pause', async (count) => {
    const { database } = await stage();
    const call = () => workTransaction(database(), limits, () => Promise.resolve(1));
    const outer = async (): Promise<number> => (await call()) + (await call());
    const all = Array.from({ length: count }, () => workTransaction(database(), limits, outer));
    expect(await Promise.all(all)).toEqual(Array.from({ length: count }, () => 2));
  });

  it('one transaction can nest as deep as the pool is large', async () => {
    const { database } = await stage();
    const nest = (depth: number): Promise<number> =>
      workTransaction(database(), limits, async () => (depth === 3 ? depth : await nest(depth + 1)));
    expect(await nest(1)).toBe(3);
  });

  it('nested work leaves the last connection to other work that can still end', async () => {
    const { database } = await stage();
    const [hasBegun, hasCalled] = [deferred(), deferred()];
    const read = async (): Promise<number> => (await database().query('select 1')).rows.length;
    const reader = workTransaction(database(), limits, () => {
      hasBegun.resolve();
      return hasCalled.promise.then(read).then(read);
    });
    await hasBegun.promise;
    const caller = workTransaction(database(), limits, () => {
      const nested = workTransaction(database(), limits, read);
      hasCalled.resolve();
      return nested;
    });
    expect(await Promise.all([reader, caller])).toEqual([1, 1]);
  });

  /** Two transactions take the usual places, and a third waits. Each goes on with `rest` when its gate opens. */
  async function fill(db: SqlDatabase, rest = (): Promise<unknown> => Promise.resolve()) {
    const gates = [deferred(), deferred(), deferred()];
    const begun: string[] = [];
    const all = gates.map(({ promise }) =>
      workTransaction(db, limits, () => (begun.push('work'), promise.then(rest))),
    );
    await expect.poll(() => begun.length, PATIENT).toBe(2);
    const keep = (timeoutMs?: number) =>
      db.session(() => Promise.resolve(begun.push('kept')), keptForGood({}, timeoutMs));
    const end = () => (gates.forEach(({ resolve }) => resolve()), Promise.all(all));
    return { gates, begun, keep, end };
  }

  it('a connection that is kept for good gets the next place, ahead of waiting work', async () => {
    const db = (await stage()).database();
    const { gates, begun, keep, end } = await fill(db);
    const kept = keep();
    for (let trip = 0; trip < 20; trip++) await db.query('select 1');
    expect(begun).toHaveLength(2);
    // The waiting work would keep this place until the end.
    gates[0]?.resolve();
    await kept;
    await end();
  });

  it('such a connection also goes ahead of a backlog of nested work', async () => {
    const db = (await stage()).database();
    const mayEnd = deferred();
    const begun: string[] = [];
    const nested = () => workTransaction(db, limits, () => (begun.push('nested'), mayEnd.promise));
    const all = workTransaction(db, limits, () => Promise.all(Array.from({ length: 20 }, nested)));
    await expect.poll(() => begun.length, PATIENT).toBe(1);
    const kept = db.session(() => Promise.resolve(begun.push('kept')), keptForGood({}));
    mayEnd.resolve();
    await Promise.all([all, kept]);
    expect(begun.indexOf('kept')).toBeLessThan(5);
  });

  it('such connections take the last one only with a time limit, and after one stall', async () => {
    const { runtime, database } = await stage();
    const { begun, keep, end } = await fill(database());
    const [patient, hurried] = [keep(), keep(1_500)];
    await runtime.advance(299);
    for (let trip = 0; trip < 20; trip++) await database().query('select 1');
    expect(begun).toHaveLength(2);
    await runtime.advance(1);
    await hurried;
    await keep(1_500);
    await runtime.advance(10_000);
    for (let trip = 0; trip < 20; trip++) await database().query('select 1');
    expect(begun).toEqual(['work', 'work', 'kept', 'kept']);
    await Promise.all([end(), patient]);
  });

  it('such a connection does not delay a direct call with a short time limit', async () => {
    const { runtime, database } = await stage();
    const { keep, end } = await fill(database());
    const kept = keep(30_000);
    const direct = database().transaction(() => Promise.resolve('done'), aroundDirectCall({}, 1_000));
    await runtime.advance(200);
    expect(await direct).toBe('done');
    await Promise.all([end(), kept]);
  });

  it('nested work gets the last connection before such a connection does', async () => {
    const db = (await stage()).database();
    const { begun, keep, end } = await fill(db, () =>
      workTransaction(db, limits, () => Promise.resolve(begun.push('nested'))),
    );
    await Promise.all([keep(), end()]);
    expect(begun[2]).toBe('nested');
  });
});

it("the user's code has the role of the user's pool, however busy that is", async () => {
  const fresh = await freshDatabase('postgres');
  const extraPool = new pg.Pool({ connectionString: fresh.url });
  const pool = new pg.Pool({ connectionString: fresh.url, max: 3, options: '-c role=pg_monitor' });
  onTestFinished(() => Promise.all([pool.end(), extraPool.end()]).then(() => fresh.drop()));
  const runtime = createVirtualRuntime();
  const db = pgDatabase(pool, { runtime, extraPool });
  const mayEnd = deferred();
  const roles: unknown[] = [];
  const all = [false, false, false, true, true].map((urgent) =>
    workTransaction(db, { ...limits, urgent }, async (tx) => {
      roles.push((await tx.query('select current_user as role')).rows[0]?.role);
      await mayEnd.promise;
    }),
  );
  await expect.poll(() => roles.length, PATIENT).toBe(2);
  await runtime.advance(9_000);
  expect(extraPool.totalCount).toBe(0);
  mayEnd.resolve();
  await Promise.all(all);
  expect(roles).toEqual(all.map(() => 'pg_monitor'));
});

it('a nested transaction on a pool of one fails after three seconds', async () => {
  const fresh = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: fresh.url, max: 1 });
  onTestFinished(() => pool.end().then(() => fresh.drop()));
  const runtime = createVirtualRuntime();
  const db = pgDatabase(pool, { runtime });
  const hasCalled = deferred();
  const outer = workTransaction(db, limits, () => {
    hasCalled.resolve();
    return workTransaction(db, limits, () => Promise.resolve());
  }).catch((error: unknown) => error);
  await hasCalled.promise;
  await runtime.advance(3_000);
  expect(await outer).toMatchObject({ code: 'POOL_JAMMED', message: expect.stringContaining('size of 1') });
});
