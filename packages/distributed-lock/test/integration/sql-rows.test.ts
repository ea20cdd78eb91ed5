// @tier slow
import {
  createLocks,
  LockTimeoutError,
  StaleFenceError,
  VersionConflictError,
} from '@quorate/distributed-lock';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as optimistic from '@quorate/distributed-lock/optimistic';
import * as postgres from '@quorate/distributed-lock/postgres';
import { type Runtime, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { freshDatabase } from '@quorate/testing';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { migrateLocks, mysqlClient, pgClient, type SqlClient } from './sql-worlds.js';

const onPostgres = await freshDatabase('postgres');
const onMysql = await freshDatabase('mysql');
const pg = pgClient(onPostgres.url, 20);
const my = mysqlClient(onMysql.url, 20);
const signal = new AbortController().signal;

interface Account {
  readonly id: number;
  readonly cents: number;
  readonly version: number;
}

beforeAll(async () => {
  for (const { db } of [pg, my]) {
    await migrateLocks(db);
    await db.query('create table account (id int primary key, cents int not null, version int not null)');
  }
});
beforeEach(async () => {
  for (const { db } of [pg, my]) {
    await db.query('delete from account');
    await db.query('insert into account values (1, 0, 1), (2, 0, 1), (3, 0, 1)');
  }
});
afterAll(async () => {
  await pg.end();
  await my.end();
  await onPostgres.drop();
  await onMysql.drop();
});

const ids = (rows: readonly { readonly id: number }[]): number[] => rows.map(({ id }) => id);

describe.each([
  ['PostgreSQL', pg.db, postgres],
  ['MySQL or MariaDB', my.db, mysql],
] as const)('rows in %s', (_, db: SqlDatabase, { withRowLock, fenceGuard, leaseRowBackend, pruneLeases }) => {
  const read = async (id: number): Promise<Account | undefined> =>
    (await db.query<Account>(`select * from account where id = ${String(id)}`)).rows[0];

  test('withRowLock skips locked rows or throws, and keeps rows locked until the transaction ends', async () => {
    await db.transaction(async (tx) => {
      const rows = await withRowLock(
        tx,
        'account',
        { version: 1 },
        { orderBy: 'id', limit: 1 },
        (found) => found,
      );
      expect(rows).toEqual([{ id: 1, cents: 0, version: 1 }]);
      await db.transaction(async (other) => {
        const skipping = { wait: 'skip-locked', orderBy: 'id' } as const;
        const free = await withRowLock<number[], Account>(other, 'account', { version: 1 }, skipping, ids);
        expect(free).toEqual([2, 3]);
        const shared = { ...skipping, mode: 'share' } as const;
        expect(await withRowLock<number[], Account>(other, 'account', { id: 1 }, shared, ids)).toEqual([]);
      });
      for (const mode of ['update', 'share'] as const) {
        const refused = db.transaction((other) =>
          withRowLock(other, 'account', { id: 1 }, { wait: 'nowait', mode }, () => 'in'),
        );
        await expect(refused).rejects.toThrow(LockTimeoutError);
      }
    });
    const both = await db.transaction((tx) =>
      withRowLock<boolean, Account>(tx, 'account', { id: 1 }, { mode: 'share' }, () =>
        db.transaction((other) =>
          withRowLock<boolean, Account>(
            other,
            'account',
            { id: 1 },
            { mode: 'share', wait: 'nowait' },
            ([row]) => row?.id === 1,
          ),
        ),
      ),
    );
    expect(both).toBe(true);
  });

  test('fenceGuard refuses a lower fence, and accepts an equal one', async () => {
    const guard = (fence: number): Promise<void> =>
      db.transaction((tx) => fenceGuard(tx, 'guarded\0{key}', fence));
    await guard(5);
    await guard(5);
    await expect(guard(4)).rejects.toThrow(StaleFenceError);
    await guard(9);
    await expect(guard(5)).rejects.toMatchObject({ code: 'LOCK_STALE_FENCE', fence: 5 });
  });

  test('fenceGuard of two transactions at once: the second waits for the first', async () => {
    const order: string[] = [];
    let later: Promise<unknown> | undefined;
    await db.transaction(async (tx) => {
      await fenceGuard(tx, 'turns', 1);
      later = db.transaction((other) => fenceGuard(other, 'turns', 2)).then(() => order.push('second'));
      await read(1);
      order.push('first');
    });
    await later;
    expect(order).toEqual(['first', 'second']);
    await expect(db.transaction((tx) => fenceGuard(tx, 'turns', 1))).rejects.toThrow(StaleFenceError);
  });

  test('updateWithVersion updates a row, leaves it unchanged, or reports it missing', async () => {
    const add = (cents: number) => (row: Account) => ({ cents: row.cents + cents });
    expect(await optimistic.updateWithVersion(db, 'account', 1, add(5))).toEqual({
      state: 'updated',
      row: { id: 1, cents: 5, version: 2 },
      version: 2,
      conflicts: 0,
    });
    const left = await optimistic.updateWithVersion<Account>(db, 'account', { id: 1 }, () => undefined);
    expect(left.state === 'unchanged' && left.row.cents).toBe(5);
    expect(await optimistic.updateWithVersion(db, 'account', 99, add(1))).toEqual({
      state: 'missing',
      conflicts: 0,
    });
    expect(await read(1)).toEqual({ id: 1, cents: 5, version: 2 });
  });

  test.each([0, 1, Number.POSITIVE_INFINITY])(
    'updateWithVersion of many at once loses none, with pessimisticAfter %d',
    async (pessimisticAfter) => {
      const options = { pessimisticAfter, retries: 10_000 };
      const work = Array.from({ length: 40 }, () =>
        optimistic.updateWithVersion<Account>(
          db,
          'account',
          2,
          ({ cents }) => ({ cents: cents + 1 }),
          options,
        ),
      );
      const outcomes = await Promise.all(work);
      expect(await read(2)).toEqual({ id: 2, cents: 40, version: 41 });
      const versions = outcomes.map((outcome) => (outcome.state === 'updated' ? outcome.version : 0));
      expect(new Set(versions).size).toBe(40);
    },
  );

  test('updateWithVersion gives up after its retries, and locks a row that is hot', async () => {
    const steal = async (): Promise<void> => {
      await db.query('update account set version = version + 1 where id = 3');
    };
    const losing = optimistic.updateWithVersion<Account>(
      db,
      'account',
      3,
      async ({ cents }) => {
        await steal();
        return { cents: cents + 1 };
      },
      { retries: 2, pessimisticAfter: Number.POSITIVE_INFINITY },
    );
    await expect(losing).rejects.toThrow(VersionConflictError);
    let runs = 0;
    const locked = await optimistic.updateWithVersion<Account>(
      db,
      'account',
      3,
      async ({ cents }) => {
        if (++runs <= 2) await steal();
        return { cents: cents + 1 };
      },
      { pessimisticAfter: 2 },
    );
    expect([locked.state, locked.conflicts, runs]).toEqual(['updated', 2, 3]);
    expect((await read(3))?.cents).toBe(1);
  });

  test('updateWithVersion waits as its backoff says, and not before it locks', async () => {
    const pauses: number[] = [];
    const runtime: Runtime = {
      ...systemRuntime,
      setTimer(delayMs, ...rest) {
        pauses.push(delayMs);
        return systemRuntime.setTimer(0, ...rest);
      },
    };
    let losses = 0;
    const updated = await optimistic.updateWithVersion<Account>(
      db,
      'account',
      1,
      async ({ cents }) => {
        if (++losses <= 4) await db.query('update account set version = version + 1 where id = 1');
        return { cents: cents + 1 };
      },
      { runtime, pessimisticAfter: 4, backoff: { minMs: 7_000, maxMs: 20_000, jitter: 'none' } },
    );
    expect(updated.conflicts).toBe(4);
    expect(pauses).toEqual([7_000, 14_000, 20_000]);
  });

  test('updateWithVersion with pessimisticAfter Infinity locks no row, not even one that is hot for others', async () => {
    const free = async (): Promise<unknown> =>
      db.transaction((tx) => withRowLock(tx, 'account', { id: 3 }, { wait: 'nowait' }, () => 'free'));
    const add = ({ cents }: Account): Partial<Account> => ({ cents: cents + 1 });
    await optimistic.updateWithVersion<Account>(db, 'account', 3, add, { pessimisticAfter: 0 });
    const seen: unknown[] = [];
    const updated = await optimistic.updateWithVersion<Account>(
      db,
      'account',
      3,
      async (row) => {
        seen.push(await free().catch((error: unknown) => error));
        if (seen.length === 1) await db.query('update account set version = version + 1 where id = 3');
        return add(row);
      },
      { pessimisticAfter: Number.POSITIVE_INFINITY },
    );
    expect(seen).toEqual(['free', 'free']);
    expect(updated.conflicts).toBe(1);
  });

  test('pruned leases keep their fences rising', async () => {
    const locks = createLocks(leaseRowBackend(db));
    const before = await locks.acquire('pruned');
    const held = await locks.acquire('kept');
    await before.release();
    const long = '2001-01-01';
    await db.query(`update quorate_lock set changed_at = '${long}'`);
    expect(await pruneLeases(db, { olderThanMs: 60_000 })).toBe(1);
    expect(await pruneLeases(db, { olderThanMs: 60_000 })).toBe(0);
    held.assertHeld();
    expect(await held.extend()).toBeGreaterThan(0);
    const after = await locks.acquire('pruned');
    expect(after.fence).toBeGreaterThan(before.fence);
    await locks.close();
  });

  test('pruning goes on until no old row is left', async () => {
    await using locks = createLocks(leaseRowBackend(db));
    await db.query('delete from quorate_lock');
    for (const key of 'abcde') await locks.using(key, () => undefined);
    await db.query(`update quorate_lock set changed_at = '2001-01-01'`);
    expect(await pruneLeases(db, { olderThanMs: 60_000, batchSize: 2 })).toBe(5);
  });

  test('updateWithVersion works with columns of other names', async () => {
    await db.query('create table stock (sku int primary key, units int not null, revision int not null)');
    await db.query('insert into stock values (1, 0, 1), (2, 0, 1)');
    const columns = { idColumn: 'sku', versionColumn: 'revision' };
    await optimistic.updateWithVersion(db, 'stock', 2, () => ({ units: 5 }), columns);
    expect((await db.query('select * from stock order by sku')).rows).toEqual([
      { sku: 1, units: 0, revision: 1 },
      { sku: 2, units: 5, revision: 2 },
    ]);
  });

  test('invalid arguments are refused by name', async () => {
    const change = (): object => ({ cents: 1 });
    const bad = [
      [() => optimistic.updateWithVersion(db, 'acc\0unt', 1, change), /acc/],
      [() => optimistic.updateWithVersion(db, '', 1, change), /identifier/],
      [() => optimistic.updateWithVersion(db, 'account', undefined, change), /id/],
      [() => optimistic.updateWithVersion(db, 'account', 1, change, { versionColumn: 'nothing' }), /nothing/],
      [() => optimistic.updateWithVersion(db, 'account', 1, () => ({ version: 7 })), /version/],
      [() => optimistic.updateWithVersion(db, 'account', 1, () => ({ cents: undefined })), /cents/],
      [() => optimistic.updateWithVersion(db, 'account', 1, change, { retries: -1 }), /retries.*-1/],
      [() => optimistic.updateWithVersion(db, 'account', { version: 1 }, change), /id of one row/],
      [
        () => optimistic.updateWithVersion({ dialect: db.dialect } as never, 'account', 1, change),
        /SqlDatabase/,
      ],
      [() => db.transaction((tx) => withRowLock(tx, 'account', {}, {}, () => 1)), /where/],
      [() => db.transaction((tx) => withRowLock(tx, 'account', { id: undefined }, {}, () => 1)), /where\.id/],
      [
        () =>
          db.transaction((tx) => withRowLock(tx, 'account', { id: 1 }, { wait: 'soon' as never }, () => 1)),
        /soon/,
      ],
      [() => withRowLock(db as never, 'account', { id: 1 }, {}, () => 1), /transaction/],
      // It would commit by itself, before the write that it should guard.
      [() => fenceGuard(db as never, 'x', 1), /transaction/],
      [() => db.transaction((tx) => fenceGuard(tx, '', 1)), /key/],
      [() => db.transaction((tx) => fenceGuard(tx, 'x'.repeat(256), 1)), /key/],
      [() => db.transaction((tx) => fenceGuard(tx, 'x', -1)), /fence.*-1/],
      [() => pruneLeases(db, { olderThanMs: 5 }), /olderThanMs.*5/],
    ] as const;
    for (const [call, message] of bad) await expect((async () => call())()).rejects.toThrow(message);
    // Any text is taken as a name.
    const odd = 'account"; drop table account; --`';
    await expect(optimistic.updateWithVersion(db, odd, 1, change)).rejects.toThrow();
    expect(await read(1)).toEqual({ id: 1, cents: 0, version: 1 });
    expect(() => leaseRowBackend(db.dialect === 'postgres' ? my.db : pg.db)).toThrow(/dialect/);
    expect(() => leaseRowBackend({} as never)).toThrow(/db/);
    const locks = createLocks(leaseRowBackend(db), { attempts: 1 });
    await db.query(`insert into quorate_lock (${db.dialect === 'postgres' ? 'key, fence, state' : '`key`, fence, state, changed_at'})
      values ('strange', 1, '[99]'${db.dialect === 'postgres' ? '' : ', now()'})`);
    await expect(locks.acquire('strange')).rejects.toThrow(/strange.*\[99\]/);
    await locks.close();
  });
});

describe('locks of a transaction', () => {
  const within = <T>(work: Parameters<SqlDatabase['transaction']>[0]): Promise<T> =>
    pg.db.transaction(work) as Promise<T>;

  test('end with the transaction, can be shared, time out without aborting it, and exclude session locks', async () => {
    const { transactionLock, sessionLockBackend } = postgres;
    const locks = createLocks(sessionLockBackend(pg.db));
    await within(async (tx) => {
      await transactionLock(tx, 'k');
      await within(async (other) => {
        for (const waitMs of [0, 20]) {
          const late = transactionLock(other, 'k', { waitMs });
          await expect(late).rejects.toMatchObject({ code: 'LOCK_TIMEOUT', waitMs });
        }
        // The setting of the transaction is as it was, and the transaction goes on.
        expect((await other.query(`select current_setting('lock_timeout') as t`)).rows).toEqual([{ t: '0' }]);
        await transactionLock(other, 'else', { waitMs: 5_000 });
        expect((await other.query(`select current_setting('lock_timeout') as t`)).rows).toEqual([{ t: '0' }]);
      });
      expect(await locks.tryAcquire('k')).toBeUndefined();
    });
    const lease = await locks.acquire('k');
    await within((tx) => expect(transactionLock(tx, 'k', { waitMs: 0 })).rejects.toThrow(LockTimeoutError));
    await lease.release();
    await within(async (tx) => {
      await transactionLock(tx, 'k', { shared: true });
      await within(async (other) => {
        await transactionLock(other, 'k', { shared: true, waitMs: 0 });
        await expect(transactionLock(other, 'k', { waitMs: 0 })).rejects.toThrow(LockTimeoutError);
      });
    });
    await locks.close();
    await expect(transactionLock(pg.db as never, 'k')).rejects.toThrow(/transaction/);
    await expect(within((tx) => transactionLock(tx, 'k', { waitMs: -1 }))).rejects.toThrow(/waitMs.*-1/);
    await expect(within((tx) => transactionLock(tx, '\ud800'))).rejects.toThrow(/key/);
  });
});

const ended = async (client: SqlClient<unknown>): Promise<SqlClient<unknown>> => {
  await client.end();
  return { ...client, end: () => Promise.resolve() };
};
const inPostgres = [postgres.leaseRowBackend, postgres.sessionLockBackend];

test.each([
  [
    'a read-only client of PostgreSQL',
    () => pgClient(`${onPostgres.url}?options=-c%20default_transaction_read_only%3Don`),
    /read-only transaction/,
    inPostgres,
  ],
  ['a closed client of PostgreSQL', () => ended(pgClient(onPostgres.url)), /after calling end/, inPostgres],
  [
    'a read-only client of MySQL or MariaDB',
    () => mysqlClient(onMysql.url, 10, 'set session transaction read only'),
    /READ ONLY transaction/,
    // A named lock writes nothing.
    [mysql.leaseRowBackend],
  ],
  [
    'a closed client of MySQL or MariaDB',
    () => ended(mysqlClient(onMysql.url)),
    /Pool is closed/,
    [mysql.leaseRowBackend, mysql.namedLockBackend],
  ],
] as const)('%s is told as what it is, and holds nothing', async (_, connect, cause, backends) => {
  const client = await connect();
  for (const backend of backends) {
    const locks = createLocks(backend(client.db), { attempts: 1 });
    await expect(locks.acquire('refused')).rejects.toMatchObject({
      code: 'LOCK_BACKEND',
      key: 'refused',
      message: expect.stringMatching(cause) as string,
    });
    // The server notices the end of a connection a little later.
    const left = `select 1 from pg_locks where locktype = 'advisory' and granted and database = (select oid from pg_database where datname = current_database())`;
    await expect.poll(async () => (await pg.db.query(left)).rows).toEqual([]);
    const others = createLocks(backend((client.db.dialect === 'postgres' ? pg : my).db));
    expect(await (await others.tryAcquire('refused'))?.release()).toBe('released');
    await others.close();
    await locks.close();
  }
  await client.end();
});

test('closed locks and missing tables have errors of their own', async () => {
  const backend = postgres.leaseRowBackend(pg.db);
  await backend.close();
  const request = {
    key: 'k',
    owner: 'o',
    mode: 'exclusive',
    permits: 1,
    total: 1,
    leaseMs: 1_000,
    wait: false,
  } as const;
  const watch = { changed: () => undefined, lost: () => undefined };
  await expect(backend.claim(request, { signal }, watch)).rejects.toMatchObject({
    code: 'LOCK_CLOSED',
  });
  await using fresh = await freshDatabase('postgres');
  const empty = pgClient(fresh.url);
  const without = createLocks(postgres.leaseRowBackend(empty.db));
  await expect(without.acquire('k')).rejects.toThrow(/lockSchema/);
  await without.close();
  await empty.end();
});
