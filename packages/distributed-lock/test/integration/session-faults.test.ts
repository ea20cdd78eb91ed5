// @tier slow
import {
  type ClaimRequest,
  type ClaimResult,
  createLocks,
  DeadlockError,
  type LockBackend,
} from '@quorate/distributed-lock';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as postgres from '@quorate/distributed-lock/postgres';
import { DeadlineError, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlConnection, SqlDatabase, SqlResult, SqlRow } from '@quorate/sql';
import { freshDatabase, isolated } from '@quorate/testing';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { SeveringProxy } from './severing-proxy.js';
import { migrateLocks, mysqlClient, pgClient } from './sql-worlds.js';

/** Paused now and then, so no other test may share it. */
const server = await isolated('postgres');
const watcher = pgClient(server.url);
const onMysql = await freshDatabase('mysql');

beforeAll(() => migrateLocks(watcher.db));
afterAll(async () => {
  await watcher.end();
  await server.stop();
  await onMysql.drop();
});

const call = { signal: new AbortController().signal, waitMs: 0 };

const claim = (backend: LockBackend, key: string): Promise<ClaimResult> => {
  const request: ClaimRequest = {
    key,
    owner: `owner of ${key}`,
    mode: 'exclusive',
    permits: 1,
    total: 1,
    leaseMs: 60_000,
    wait: false,
  };
  const watch = { changed: () => undefined, lost: () => undefined };
  return backend.claim(request, call, watch);
};

/** The real database, except for the parts that are changed. */
const around = (db: SqlDatabase, changed: Partial<SqlDatabase>): SqlDatabase => ({
  dialect: db.dialect,
  query: (...args) => db.query(...args),
  transaction: (...args) => db.transaction(...args),
  session: (...args) => db.session(...args),
  ...changed,
});

/** A database whose sessions answer statements as `answer` says, once the server has executed them. */
const answering = (
  db: SqlDatabase,
  answer: (text: string, rows: readonly SqlRow[]) => readonly SqlRow[],
): SqlDatabase =>
  around(db, {
    session: (work, options) =>
      db.session((session) => {
        const query = async (text: string, values?: readonly unknown[]): Promise<SqlResult<SqlRow>> => {
          const result = await session.query(text, values);
          return { ...result, rows: answer(text, result.rows) };
        };
        return work({ dialect: db.dialect, query: query as SqlConnection['query'] });
      }, options),
  });

/** Waits until the server has no session lock any more: it notices the end of a connection a little later. */
const expectNoneLeft = (db: SqlDatabase): Promise<void> =>
  expect
    .poll(async () => (await db.query(`select objid from pg_locks where locktype = 'advisory'`)).rows)
    .toEqual([]);

describe('while the server does not answer', () => {
  test('closed locks take nothing more when their session opens late', async () => {
    await server.pause();
    const client = pgClient(server.url);
    const backend = postgres.sessionLockBackend(client.db);
    // The first begins a session; the second is to go with the next statement.
    const claims = Promise.allSettled(['first', 'second'].map((key) => claim(backend, key)));
    const closed = backend.close();
    for (const outcome of await claims)
      expect(outcome).toMatchObject({ status: 'rejected', reason: { code: 'LOCK_CLOSED' } });
    await closed;
    await server.resume();
    await client.end();
    await expectNoneLeft(watcher.db);
  });

  test('a session that does not open in time is abandoned, and the next claim opens another', async () => {
    const runtime = createVirtualRuntime();
    const client = pgClient(server.url);
    // The first connection is never made, even if the server is well afterwards.
    vi.spyOn(client.pool, 'connect').mockReturnValueOnce(new Promise(() => undefined) as never);
    const backend = postgres.sessionLockBackend(client.db, { runtime });
    const late = expect(claim(backend, 'late')).rejects.toThrow(DeadlineError);
    await runtime.advance(10_000);
    await late;
    expect(await claim(backend, 'next')).toMatchObject({ state: 'granted' });
    await backend.close();
    await client.end();
    await expectNoneLeft(watcher.db);
  });

  test('it is not mistaken for a pool with a single connection', async () => {
    const runtime = createVirtualRuntime();
    const client = pgClient(server.url);
    let silent: () => void = () => undefined;
    const paused = new Promise<void>((resolve) => (silent = resolve));
    const db = around(client.db, {
      // Called when the session has begun, to check that nobody else reaches it.
      async transaction(...args) {
        await server.pause();
        silent();
        return client.db.transaction(...args);
      },
    });
    const backend = postgres.sessionLockBackend(db, { runtime });
    const claimed = expect(claim(backend, 'silent')).rejects.toThrow(DeadlineError);
    await paused;
    await runtime.advance(10_000);
    await claimed;
    await server.resume();
    await backend.close();
    await client.end();
  });

  test('closing works while no lock is held', async () => {
    const runtime = createVirtualRuntime();
    const client = pgClient(server.url);
    const backend = postgres.sessionLockBackend(client.db, { runtime });
    await claim(backend, 'released');
    await backend.release({ key: 'released', owner: 'owner of released' }, call);
    await server.pause();
    const closed = backend.close();
    await runtime.advance(10_000);
    await closed;
    await server.resume();
    await client.end();
  });
});

test('fences keep rising after a crash that lost the last ones', async () => {
  await using crashing = await isolated('postgres', { settings: { wal_writer_delay: '10000' } });
  const before = pgClient(crashing.url);
  await migrateLocks(before.db);
  const locks = createLocks(postgres.sessionLockBackend(before.db));
  // More than the sequence writes ahead at a time.
  let last = 0;
  for (let count = 0; count < 100; count++) {
    const lease = await locks.acquire('crashed');
    expect(lease.fence).toBe(last + 1);
    last = lease.fence;
    await lease.release();
  }
  await crashing.kill();
  await crashing.restart();
  const after = pgClient(crashing.url);
  const { rows } = await after.db.query<{ last_value: number }>(
    'select last_value::int from quorate_lock_fence',
  );
  expect(rows[0]?.last_value).toBeLessThan(last);
  const next = createLocks(postgres.sessionLockBackend(after.db));
  const { fence } = await next.acquire('crashed');
  expect(fence).toBeGreaterThan(last);
  // A second crash may lead to a server that has no record of the first.
  expect(fence / 1_000).toBeGreaterThan(systemRuntime.now() - 600_000);
  await Promise.all([locks.close(), next.close()]);
  await Promise.all([before.end(), after.end()]);
});

test('a role without the rights to raise fences after a crash is refused at once', async () => {
  await watcher.db.query('create role sparse login');
  await watcher.db.query('grant select, insert on quorate_lock_since_crash to sparse');
  await watcher.db.query('grant usage, select on sequence quorate_lock_fence to sparse');
  const url = new URL(server.url);
  url.username = 'sparse';
  const client = pgClient(url.href);
  const locks = createLocks(postgres.sessionLockBackend(client.db));
  await expect(locks.acquire('sparse')).rejects.toMatchObject({
    code: 'LOCK_BACKEND',
    message: expect.stringContaining('UPDATE on the sequence quorate_lock_fence') as string,
  });
  await watcher.db.query('grant update on sequence quorate_lock_fence to sparse');
  expect(await (await locks.acquire('sparse')).release()).toBe('released');
  await locks.close();
  await client.end();
});

test.each([
  ['PostgreSQL', () => watcher, () => server.url, pgClient, postgres.sessionLockBackend],
  ['MySQL', () => mysqlClient(onMysql.url), () => onMysql.url, mysqlClient, mysql.namedLockBackend],
] as const)(
  'locks in %s do not outlive a machine that vanished',
  async (_, other, url, connect, backendOf) => {
    const address = new URL(url());
    const proxy = await SeveringProxy.to(Number(address.port));
    [address.hostname, address.port] = ['127.0.0.1', String(proxy.port)];
    const gone = connect(address.href);
    const here = other();
    const held = createLocks(backendOf(gone.db), {
      leaseMs: 3_000,
      attempts: 1,
      runtime: createVirtualRuntime(),
    });
    const locks = createLocks(backendOf(here.db));
    await held.acquire('vanished');
    proxy.vanish();
    const next = await locks.acquire('vanished', { waitMs: 20_000 });
    expect(await next.release()).toBe('released');
    gone.cut();
    await Promise.all([held.close(), locks.close()]);
    await gone.end().catch(() => undefined);
    if (here !== watcher) await here.end();
    await proxy[Symbol.asyncDispose]();
  },
);

test('a connection goes back to its pool with the settings that it had', async () => {
  const client = pgClient(server.url);
  const settings = async (): Promise<unknown> => {
    const { rows } = await client.db.query(
      `select current_setting('synchronous_commit'), current_setting('idle_session_timeout'), (select count(*)::int from pg_prepared_statements) as prepared`,
    );
    return rows;
  };
  const before = await settings();
  const locks = createLocks(postgres.sessionLockBackend(client.db));
  await (await locks.acquire('given back')).release();
  await locks.close();
  for (let count = 0; count < 3; count++) expect(await settings()).toEqual(before);
  await client.end();
});

test('a deadlock victim releases its session locks, and other holders on that session are notified', async () => {
  const client = pgClient(server.url);
  let deadlock = false;
  const db = answering(client.db, (text, rows) => {
    if (!deadlock) return rows;
    deadlock = false;
    // The lock was taken all the same.
    expect(text).toContain('quorate_lock_lock');
    expect(Number(rows[0]?.['result'])).toBeGreaterThan(0);
    throw Object.assign(new Error('deadlock detected'), { code: '40P01' });
  });
  const locks = createLocks(postgres.sessionLockBackend(db));
  const beside = await locks.acquire('beside');
  deadlock = true;
  await expect(locks.acquire('victim')).rejects.toThrow(DeadlockError);
  expect(beside.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'session' });
  await expectNoneLeft(watcher.db);
  const again = await locks.acquire('victim');
  expect(await again.release()).toBe('released');
  await locks.close();
  await client.end();
});

describe('named locks', () => {
  const first = mysqlClient(onMysql.url);
  const second = mysqlClient(onMysql.url);
  afterAll(async () => {
    await first.end();
    await second.end();
  });
  const scope = onMysql.name;

  test.each(['5.6.51-log', '10.1.48-MariaDB'])(
    'are refused on %s, which keeps one for each session',
    async (version) => {
      const old = answering(first.db, (text, rows) => (text.includes('version()') ? [{ version }] : rows));
      const locks = createLocks(mysql.namedLockBackend(old, { scope }));
      await expect(locks.acquire('k')).rejects.toMatchObject({
        code: 'LOCK_BACKEND',
        message: expect.stringContaining(version) as string,
      });
      await locks.close();
    },
  );

  test('are refused on a Galera node, because named locks are not replicated', async () => {
    const galera = answering(first.db, (text, rows) =>
      text.includes('wsrep_on') ? [{ Variable_name: 'wsrep_on', Value: 'ON' }] : rows,
    );
    const locks = createLocks(mysql.namedLockBackend(galera, { scope }));
    await expect(locks.acquire('k')).rejects.toThrow(/LOCK_BACKEND.*Galera/);
    await locks.close();
  });

  test('are not held when the server answers with NULL', async () => {
    let killed = false;
    const db = answering(first.db, (text, rows) => {
      if (!text.includes('get_lock')) return rows;
      killed = true;
      expect(rows).toEqual([{ writable: 1, r0: 1 }]);
      return [{ writable: 1, r0: null }];
    });
    const locks = createLocks(mysql.namedLockBackend(db, { scope }));
    const others = createLocks(mysql.namedLockBackend(second.db, { scope }));
    await expect(locks.acquire('k')).rejects.toThrow(/LOCK_BACKEND.*GET_LOCK.*NULL/);
    expect(killed).toBe(true);
    expect(await (await others.acquire('k', { waitMs: 10_000 })).release()).toBe('released');
    await others.close();
    await locks.close();
  });
});
