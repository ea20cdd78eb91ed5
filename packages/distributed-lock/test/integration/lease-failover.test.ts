// @tier slow
import { type LockBackend, StaleFenceError } from '@quorate/distributed-lock';
import { fenceGuard, leaseRowBackend, pruneLeases } from '@quorate/distributed-lock/postgres';
import type { SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated, startStandby } from '@quorate/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { migrateLocks, pgClient } from './sql-worlds.js';

const LIFT = 2 ** 20;
const SLOW = { timeoutMs: 120_000 };
const call = { signal: new AbortController().signal };
const watch = { changed: () => undefined, lost: () => undefined };
const ends: (() => Promise<unknown>)[] = [];

function connect(url: string, parts: Partial<URL> = {}) {
  const client = pgClient(Object.assign(new URL(url), parts).href);
  ends.unshift(() => client.end());
  return client;
}

async function claim(backend: LockBackend, key: string, owner = 'o', mode = 'exclusive') {
  const request = { key, owner, mode, permits: 1, total: 1, leaseMs: 600_000, wait: false };
  const result = await backend.claim(request, call, watch);
  return result.state === 'granted' ? result.fence : undefined;
}

/** The fence that a new process gets. */
const fenceOn = (db: SqlDatabase, key: string) => claim(leaseRowBackend(db, SLOW), key);

/** A backend that asks `route` where to send each statement. */
function routed(route: (text: string) => SqlDatabase): LockBackend {
  const db = pgDatabase(old.pool);
  db.query = (text, ...rest) => route(text).query(text, ...rest);
  return leaseRowBackend(db, SLOW);
}

let old: ReturnType<typeof connect>;
let promoted: SqlDatabase;
let standby: Awaited<ReturnType<typeof startStandby>>;

beforeAll(async () => {
  const primary = await isolated('postgres');
  ends.push(() => primary.stop());
  old = connect(primary.url);
  await migrateLocks(old.db);
  await old.db.query('create role app login');
  await old.db.query('grant select, insert, update on quorate_lock, quorate_lock_floor to app');
  await fenceOn(old.db, 'held');
  await claim(leaseRowBackend(old.db, SLOW), 'shared', 'first', 'shared');
  await old.db.query(`update quorate_lock set changed_at = '2001-01-01'`);
  await pruneLeases(old.db, { olderThanMs: 60_000 });
  await old.db.query(`insert into quorate_lock values ('busy', 5000000, '')`);
  standby = await startStandby(primary);
  ends.push(() => standby.stop());
  promoted = connect(standby.url).db;
});

afterAll(async () => {
  for (const end of ends) await end();
});

it('lifts all fences once when a standby that misses grants is promoted', async () => {
  const app = connect(standby.url, { username: 'app' }).db;
  const running = leaseRowBackend(app, SLOW);
  const held = { holders: [{ owner: 'o', fence: 1 }] };
  expect(await running.inspect('held', call)).toMatchObject(held);
  await promoted.query('select pg_promote(true, 300)');
  const lost = await fenceOn(old.db, 'busy');
  expect(lost).toBe(5_000_001);

  const readOnly = connect(standby.url, { search: 'options=-c default_transaction_read_only=on' }).db;
  expect(await leaseRowBackend(readOnly, SLOW).inspect('held', call)).toMatchObject(held);

  // The failover comes between the read and the write of this claim.
  let statements = 0;
  const overtaken = routed(() => (statements++ === 0 ? old.db : app));
  const fences = await Promise.all([
    claim(running, 'busy'),
    claim(overtaken, 'shared', 'second', 'shared'),
    ...['a', 'b', 'c'].map((key) => fenceOn(app, key)),
  ]);
  expect(fences).toEqual(Array(5).fill(5_000_001 + LIFT));
  await promoted.transaction((tx) => fenceGuard(tx, 'busy', fences[0]));
  await expect(promoted.transaction((tx) => fenceGuard(tx, 'busy', lost))).rejects.toThrow(StaleFenceError);

  expect(await claim(running, 'held', 'other')).toBeUndefined();
  expect(await running.inspect('held', call)).toMatchObject(held);

  await standby.restart();
  promoted = connect(standby.url).db;
  expect(await fenceOn(promoted, 'after a restart')).toBe(5_000_001 + LIFT);
});

describe('on the second timeline', () => {
  async function reset(recorded?: number) {
    await promoted.query('select pg_promote(true, 300) where pg_is_in_recovery()');
    await promoted.query('truncate quorate_lock');
    await promoted.query('update quorate_lock_floor set fence = 0');
    if (recorded !== undefined)
      await promoted.query(`insert into quorate_lock values ('', $1, '')`, [recorded]);
  }
  const recorded = async () =>
    (await promoted.query(`select fence::int from quorate_lock where key = ''`)).rows;

  it('the first sighting lifts nothing, and each grant takes one statement', async () => {
    await reset();
    let statements = 0;
    const backend = routed(() => (statements++, promoted));
    expect([await claim(backend, 'a'), await claim(backend, 'b'), statements]).toEqual([1, 1, 2]);
    expect(await recorded()).toEqual([{ fence: 2 }]);
  });

  it('tables from a higher timeline only record the new one', async () => {
    await reset(7);
    expect([await fenceOn(promoted, 'a'), await recorded()]).toEqual([1, [{ fence: 2 }]]);
  });

  it('a role that may not call the routine of claims lifts too', async () => {
    await reset(1);
    await promoted.query('revoke execute on function quorate_lock_take from public');
    expect(await fenceOn(connect(standby.url, { username: 'app' }).db, 'a')).toBe(LIFT + 1);
    await promoted.query('grant execute on function quorate_lock_take to public');
  });

  it('a role that may not take advisory locks records the timeline, and lifts', async () => {
    await reset();
    await promoted.query('revoke execute on function pg_try_advisory_xact_lock(int, int) from public');
    const app = connect(standby.url, { username: 'app' }).db;
    expect([await fenceOn(app, 'a'), await recorded()]).toEqual([1, [{ fence: 2 }]]);
    await reset(1);
    expect(await fenceOn(app, 'a')).toBe(LIFT + 1);
    await promoted.query('grant execute on function pg_try_advisory_xact_lock(int, int) to public');
  });

  it('a role that may not read the timeline still gets locks, and does not ask each time', async () => {
    await reset(1);
    await promoted.query('revoke execute on function pg_walfile_name from public');
    const app = connect(standby.url, { username: 'app' }).db;
    let statements = 0;
    const backend = routed(() => (statements++, app));
    expect([await claim(backend, 'a'), await claim(backend, 'b', 'o', 'shared'), statements]).toEqual([
      1, 1, 3,
    ]);
    expect(await claim(backend, 'b', 'second', 'shared')).toBe(2);
  });
});
