// @tier slow
// Connections beside pools as people make them, and what else we ask of their server.
import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlDatabase } from '@quorate/sql';
import { hintsOf, OldSnapshots } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import pg from 'pg';
import { afterAll, expect, type Mock, onTestFinished, test, vi } from 'vitest';

const PATIENT = { timeout: 30_000, interval: 20 };
const server = await isolated('postgres');
afterAll(() => server.stop());

function ended<Pool extends pg.Pool>(pool: Pool) {
  onTestFinished(() => pool.end());
  return pool;
}
const poolOf = (settings: pg.PoolConfig = {}) =>
  ended(new pg.Pool({ connectionString: server.url, max: 1, ...settings }));

async function useUp(pool: pg.Pool) {
  const client = await pool.connect();
  onTestFinished(() => client.release(true));
  return client;
}

const urgently = async (db: SqlDatabase, value: string) =>
  (await db.query(`select ${value} as value`, [], { urgent: true })).rows[0]?.['value'];

test('a spare connection has the methods of a subclass, whatever its constructor takes', async () => {
  class MarkingPool extends pg.Pool {
    readonly mark: string;
    constructor(read: () => string) {
      super({ connectionString: server.url, max: 1 });
      this.mark = read();
    }
    override async connect() {
      const client = await super.connect();
      await client.query(`set app.mark = '${this.mark}'`);
      return client;
    }
  }
  const pool = ended(new MarkingPool(() => 'mine'));
  await useUp(pool);
  expect(await urgently(pgDatabase(pool), `current_setting('app.mark')`)).toBe('mine');
});

test('a spare connection has the private members of a subclass', async () => {
  class MarkingPool extends pg.Pool {
    readonly #mark = 'hidden';
    override async connect() {
      const client = await super.connect();
      await client.query(`set app.mark = '${this.#mark}'`);
      return client;
    }
  }
  const pool = ended(new MarkingPool({ connectionString: server.url, max: 1 }));
  await useUp(pool);
  expect(await urgently(pgDatabase(pool), `current_setting('app.mark')`)).toBe('hidden');
});

test('the constructor of a subclass is stopped when it names another address', async () => {
  const built: unknown[] = [];
  class NamedPool extends pg.Pool {
    readonly #name: unknown;
    constructor(name: unknown) {
      const url = new URL(server.url);
      url.searchParams.set('application_name', typeof name === 'string' ? name : 'other');
      super({ connectionString: url.href, max: 1 });
      this.#name = name;
      built.push(this.#name);
    }
  }
  const pool = ended(new NamedPool('mine'));
  await useUp(pool);
  expect(await urgently(pgDatabase(pool), `current_setting('application_name')`)).toBe('mine');
  expect(built).toEqual(['mine']);
});

test('a new spare connection has the options that the pool has now', async () => {
  const pool = poolOf({ application_name: 'before' });
  const db = pgDatabase(pool);
  await useUp(pool);
  const rotated = () => {
    pool.options.application_name = 'after';
    return urgently(db, `current_setting('application_name')`);
  };
  expect(await db.transaction(rotated, { urgent: true })).toBe('after');
});

test('all databases on one pool share two spare connections', async () => {
  const pool = poolOf();
  await useUp(pool);
  const pids = await Promise.all(
    Array.from({ length: 20 }, () => urgently(pgDatabase(pool), 'pg_backend_pid()')),
  );
  expect(new Set(pids).size).toBeLessThanOrEqual(2);
});

test('an urgent call takes no spare connection for which a pooler has no session', async () => {
  const settings = { upstream: server.url, pool_mode: 'session', default_pool_size: '1' };
  await using pooler = await isolated('pgbouncer', { settings });
  const pool = poolOf({ connectionString: pooler.url });
  const held = await pool.connect();
  await held.query('select 1');
  const answer = urgently(pgDatabase(pool), '7');
  await once(pool, 'connect');
  await held.query('select 1');
  held.release();
  expect([await answer, pool.totalCount]).toEqual([7, 1]);
});

test('a cancel request takes the stream of a connector, and not the address in the options', async () => {
  const stray = vi.fn((socket: Socket) => void socket.destroy());
  await using unused = createServer(stray).listen(0, '127.0.0.1');
  await once(unused, 'listening');
  class Connector extends Socket {
    override connect() {
      return super.connect(server.port, '127.0.0.1');
    }
  }
  const connectionString = `postgres://postgres@127.0.0.1:${(unused.address() as AddressInfo).port}/postgres`;
  const db = pgDatabase(poolOf({ connectionString, max: 2, stream: () => new Connector() }));
  const sleepers = async () =>
    (await db.query(`select from pg_stat_activity where wait_event = 'PgSleep'`)).rowCount;
  const stop = new AbortController();
  const slept = db.query('select pg_sleep(600)', [], { signal: stop.signal });
  await expect.poll(sleepers, PATIENT).toBe(1);
  stop.abort(new Error('enough'));
  await expect(slept).rejects.toThrow('enough');
  await expect.poll(sleepers, PATIENT).toBe(0);
  expect(stray).not.toHaveBeenCalled();
});

function subscribe(db: SqlDatabase, channel = 'news') {
  const receiver = { onHint: vi.fn(), onListening: vi.fn(), onError: vi.fn() };
  const unsubscribe = hintsOf(db)?.listener?.subscribe(channel, receiver);
  onTestFinished(() => unsubscribe?.());
  return receiver;
}
const called = (spy: Mock, times = 1) => vi.waitUntil(() => spy.mock.calls.length >= times, PATIENT);

test('200 schemas on one pool share one listener, and each gets its own hints once', async () => {
  const pool = poolOf({ application_name: 'tenants' });
  const all = Array.from({ length: 200 }, (_, n) => subscribe(pgDatabase(pool), `tenant_${n}.news`));
  for (const { onListening } of all) await called(onListening);
  const connections = `select from pg_stat_activity where application_name = 'tenants'`;
  await expect.poll(async () => (await pool.query(connections)).rowCount, PATIENT).toBe(2);
  const [here, there] = [hintsOf(pgDatabase(pool)), hintsOf(pgDatabase(poolOf()))];
  here?.send('tenant_7.news', 'near');
  await here?.flush();
  there?.send('tenant_7.news', 'far');
  await expect
    .poll(() => all.flatMap(({ onHint }) => onHint.mock.calls), PATIENT)
    .toEqual([['near'], ['far']]);
  expect(here?.listener?.restMs).toBe(60_000);
});

test('behind a pooler in session mode, only an extraPool listens', async () => {
  const pooler = await isolated('pgbouncer', { settings: { upstream: server.url, pool_mode: 'session' } });
  onTestFinished(() => pooler.stop());
  const connected = vi.fn();
  const pool = poolOf({ connectionString: pooler.url }).on('connect', connected);
  const plain = subscribe(pgDatabase(pool));
  await once(pool, 'release');
  await called(subscribe(pgDatabase(pool, { extraPool: poolOf({ max: 3 }) })).onListening);
  expect([connected, plain.onListening, plain.onError].map(({ mock }) => mock.calls.length)).toEqual([
    1, 0, 0,
  ]);
  expect(() => pgDatabase(pool, { extraPool: pool })).toThrow('extraPool');
});

test('a listener that cannot connect is reported once, and goes on trying', async () => {
  const admin = poolOf();
  await admin.query('create role app login');
  const pool = poolOf({ connectionString: server.url.replace('//postgres', '//app') });
  await pool.query('select 1');
  await admin.query('alter role app nologin');
  const { onError, onListening } = subscribe(pgDatabase(pool));
  await called(onListening, 3);
  await admin.query('alter role app login');
  await expect.poll(() => onListening.mock.lastCall, PATIENT).toEqual([true]);
  expect(onError.mock.calls).toMatchObject([[{ code: 'LISTENER_CANNOT_CONNECT' }]]);
});

test('a snapshot that outlasts a thousand pieces of work is named until it ends', async () => {
  const runtime = createVirtualRuntime();
  const report = vi.fn();
  const snapshots = new OldSnapshots(pgDatabase(poolOf()), runtime, report);
  const dump = await useUp(poolOf({ application_name: 'pg_dump' }));
  await dump.query('begin isolation level repeatable read; select 1');
  const work = async () => {
    for (let done = 0; done < 1_000; done++) await snapshots.worked();
    return snapshots.health();
  };
  expect([await work(), await work()]).toEqual([undefined, undefined]);
  await runtime.advance(30_000);
  expect(await work()).toMatchObject({ status: 'degraded', lastError: { code: 'OLD_SNAPSHOT' } });
  expect(snapshots.health()?.lastError?.message).toContain(`application 'pg_dump'`);
  await dump.query('commit');
  await runtime.advance(30_000);
  await expect.poll(() => snapshots.health(), PATIENT).toBeUndefined();
  expect(report).toHaveBeenCalledOnce();
});
