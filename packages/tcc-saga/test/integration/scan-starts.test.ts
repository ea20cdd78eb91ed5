// @tier slow
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { tccSagaSchema } from '@quorate/tcc-saga';
import { isolated } from '@quorate/testing';
import pg from 'pg';
import { afterAll, expect, it } from 'vitest';
import { PostgresClaims } from '../../src/stores/postgres/postgres-claims.js';

// The open transactions of other tests would hold the horizon back.
const server = await isolated('postgres', { settings: { autovacuum: 'off' } });
const [own, other] = [new pg.Client(server.url), new pg.Client(server.url)];
await Promise.all([own.connect(), other.connect()]);
const db = pgDatabase(own);
await migrate(db, tccSagaSchema);
afterAll(async () => {
  await Promise.all([own.end(), other.end()]);
  await server[Symbol.asyncDispose]();
});

function queue(name: string, version = -2) {
  const runtime = createVirtualRuntime();
  const claims = new PostgresClaims(db, runtime);
  const claim = async (limit = 10) =>
    (await claims.claim('me', [{ name, version: 1 }], limit, 3_600_000, true)).length;
  const insert = (client: pg.Client, count: number, age = '0 s') =>
    client.query(
      `insert into saga_instance (id, definition, version, shape, status, input, state, deadline_ms, next_run_at, fence, attempts)
       select gen_random_uuid(), $1, $2, '', 'running', '1', '{}', 0, clock_timestamp() - $4::interval, 0, 0 from generate_series(1, $3)`,
      [name, version, count, age],
    );
  const work = async (count: number) => {
    await insert(own, count);
    expect(await claim(count)).toBe(count);
    await Promise.all([own.query('select pg_sleep(0.03)'), runtime.advance(60)]);
    expect(await claim()).toBe(0);
  };
  return { runtime, claim, insert, work };
}

it.each([
  ['paged', -2],
  ['unpaged', 1],
])('reads no finished %s work again while a snapshot is held', async (name, version) => {
  const { claim, insert, work } = queue(name, version);
  const entriesRead = async () => {
    const { rows } = await db.query(`select sum(pg_stat_get_xact_tuples_returned(oid)) as count
      from pg_class where relname like 'saga_instance%' and relkind = 'i'`);
    return Number(rows[0]?.['count']);
  };
  await other.query('begin isolation level repeatable read; select 1');
  for (const count of [300, 3_000]) {
    await work(count);
    await insert(own, 1);
    await own.query('begin');
    const before = await entriesRead();
    expect(await claim(1)).toBe(1);
    const read = (await entriesRead()) - before;
    await own.query('commit');
    expect(read).toBeGreaterThan(0);
    expect(read).toBeLessThan(10);
  }
  await other.query('rollback');
});

it('finds a late commit and a row that was locked at once, and a backdated row by the next full scan', async () => {
  const { runtime, claim, insert, work } = queue('late');
  await work(300);
  await insert(own, 1);
  await own.query('select pg_sleep(0.05)');
  await other.query(`begin; select from saga_instance where definition = 'late' and fence = 0 for key share`);
  await work(5);
  await other.query('commit');
  expect(await claim()).toBe(1);

  await other.query('begin');
  await insert(other, 1);
  for (let round = 0; round < 3; round++) await work(5);
  await other.query('commit');
  expect(await claim()).toBe(1);

  await insert(own, 1, '1 hour');
  expect(await claim()).toBe(0);
  await runtime.advance(1_000);
  expect(await claim()).toBe(1);
});
