// @tier slow
import { updateWithVersion } from '@quorate/distributed-lock/optimistic';
import { deferred, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { freshDatabase } from '@quorate/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { mysqlClient, pgClient } from './sql-worlds.js';

interface Item {
  n: number;
}
const add = ({ n }: Item) => ({ n: n + 1 });
const addLater = (row: Item) => Promise.resolve(add(row));
const LOCKED = { pessimisticAfter: 0 };
/** With it, a turn never runs out. */
const timeless = { ...systemRuntime, setTimer: () => ({ cancel: () => undefined }) };

async function stage(kind: 'postgres' | 'mysql', prepare?: (db: SqlDatabase) => Promise<unknown>) {
  const fresh = await freshDatabase(kind);
  const connect = kind === 'postgres' ? pgClient : mysqlClient;
  const [admin, client] = [connect(fresh.url, 2), connect(fresh.url, 10)];
  onTestFinished(() => Promise.all([admin.end(), client.end()]).then(() => fresh.drop()));
  await admin.db.query('create table item (id int primary key, n int, version int)');
  await admin.db.query('insert into item values (1, 0, 1), (2, 0, 1)');
  await prepare?.(admin.db);
  const counts = async () =>
    (await admin.db.query<Item>('select n from item order by id')).rows.map(({ n }) => n);
  return { db: client.db, admin: admin.db, counts };
}

/** Begins an update of row 1 whose `change` waits for `mayEnd`. */
async function slowUpdate(db: SqlDatabase, options: object) {
  const [hasBegun, mayEnd] = [deferred(), deferred()];
  const change = async (row: Item) => {
    hasBegun.resolve();
    await mayEnd.promise;
    return add(row);
  };
  const outcome = updateWithVersion(db, 'item', 1, change, options).catch((error: unknown) => error);
  await hasBegun.promise;
  return () => (mayEnd.resolve(), outcome);
}

describe.each(['postgres', 'mysql'] as const)('updateWithVersion in %s', (kind) => {
  it("ends two changes that update each other's rows", async () => {
    const { db, counts } = await stage(kind);
    const [both, inside] = [deferred(), new Set<number>()];
    const update = (id: number) =>
      updateWithVersion<Item>(db, 'item', id, async (row) => {
        if (inside.has(id)) return add(row);
        if (inside.add(id).size === 2) both.resolve();
        await both.promise;
        await updateWithVersion(db, 'item', 3 - id, add, { runtime: timeless });
        return add(row);
      });
    await Promise.all([update(1), update(2)]);
    expect(await counts()).toEqual([2, 2]);
  });

  it('lets each change of a hot row lock another row', async () => {
    const { db, counts } = await stage(kind);
    const options = { ...LOCKED, runtime: timeless };
    const change = (row: Item) => updateWithVersion(db, 'item', 2, addLater, options).then(() => add(row));
    await Promise.all(Array.from({ length: 30 }, () => updateWithVersion(db, 'item', 1, change, options)));
    expect(await counts()).toEqual([30, 30]);
  });

  it('does not wait for a slow change that has no lock', async () => {
    const { db, counts } = await stage(kind);
    const end = await slowUpdate(db, {});
    await updateWithVersion(db, 'item', 1, addLater, { ...LOCKED, runtime: timeless });
    await end();
    expect(await counts()).toEqual([2, 0]);
  });

  it('does not wait for a slow change that has lost its lock', async () => {
    const { db, counts } = await stage(kind);
    const end = await slowUpdate(db, { ...LOCKED, idleTimeoutMs: 1_000 });
    await updateWithVersion(db, 'item', 1, addLater, LOCKED);
    expect(await end()).toBeInstanceOf(Error);
    expect(await counts()).toEqual([1, 0]);
  });

  it.each([0, Infinity])('honours its signal while it waits, with pessimisticAfter %d', async (after) => {
    const { db, counts } = await stage(kind);
    const end = await slowUpdate(db, LOCKED);
    const [stop, isWaiting] = [new AbortController(), deferred()];
    const runtime = { ...timeless, setTimer: () => (isWaiting.resolve(), timeless.setTimer()) };
    const waiting = updateWithVersion(db, 'item', 1, add, {
      pessimisticAfter: after,
      signal: stop.signal,
      runtime,
    });
    const next = isWaiting.promise.then(() => updateWithVersion(db, 'item', 1, add, LOCKED));
    await isWaiting.promise;
    stop.abort(new Error('no longer wanted'));
    await expect(waiting).rejects.toThrow('no longer wanted');
    await Promise.all([end(), next]);
    expect(await counts()).toEqual([2, 0]);
  });
});

describe.each(['repeatable read', 'serializable'])('with %s as the default of PostgreSQL', (level) => {
  /** A database on which another writer raises the version between the snapshot and the lock, `times` times. */
  async function contested(times: number) {
    const { db, admin, counts } = await stage('postgres', async (first) => {
      const { rows } = await first.query<{ name: string }>('select current_database() as name');
      await first.query(`alter database "${rows[0]?.name}" set default_transaction_isolation = '${level}'`);
    });
    const levels = new Set();
    let left = times;
    const losing: SqlDatabase = {
      dialect: db.dialect,
      query: (...call) => db.query(...call),
      session: (...call) => db.session(...call),
      transaction: (work, options) =>
        db.transaction(async (tx) => {
          levels.add(
            (await tx.query(`select current_setting('transaction_isolation') as level`)).rows[0]?.level,
          );
          if (left-- > 0) await admin.query('update item set version = version + 1 where id = 1');
          return work(tx);
        }, options),
    };
    return { db: losing, levels, counts };
  }

  it('a locked attempt that the server refuses is a conflict', async () => {
    const { db, levels, counts } = await contested(7);
    expect(await updateWithVersion(db, 'item', 1, add, LOCKED)).toMatchObject({
      state: 'updated',
      conflicts: 1,
    });
    expect([await counts(), [...levels]]).toEqual([[1, 0], [level]]);
  });

  it('such conflicts count against retries', async () => {
    const { db } = await contested(Infinity);
    await expect(updateWithVersion(db, 'item', 1, add, { ...LOCKED, retries: 1 })).rejects.toMatchObject({
      code: 'LOCK_VERSION_CONFLICT',
      attempts: 2,
    });
  });
});
