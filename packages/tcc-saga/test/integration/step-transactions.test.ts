// Steps that change the transaction which they share with their record.
import type { SqlDatabase, SqlTransaction } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, defineSaga, type SagaContext } from '@quorate/tcc-saga';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { deferred, sagaDatabase, type TestDatabase, testPool, uniqueId } from './support.js';

let database: TestDatabase;
beforeAll(async () => {
  database = await sagaDatabase();
  // A predefined role, because one of our own would outlive this database.
  await database.db.query(`
    create schema tenant;
    create table tenant.orders (saga text, unique (saga) deferrable initially deferred);
    create table tenant.audit (saga text, who text);
    create table tenant.saga_instance (like public.saga_instance);
    create function tenant.note() returns trigger language plpgsql as
      'begin insert into audit values (new.saga, current_user); return null; end';
    create constraint trigger noted after insert on tenant.orders initially deferred
      for each row when (new.saga like 'audited%') execute function tenant.note();
    create function tenant.refuse() returns trigger language plpgsql as
      'begin perform pg_sleep(0.8); raise ''too slow''; end';
    create constraint trigger refused after insert on tenant.orders initially deferred
      for each row when (new.saga = 'late') execute function tenant.refuse();
    grant usage on schema tenant to pg_monitor;
    grant all on tenant.orders, tenant.audit to pg_monitor`);
});
afterAll(() => database.drop());

const once = { attempts: 1 };
const order = (tx: SqlTransaction, id: string) => tx.query('insert into tenant.orders values ($1)', [id]);
const rowsOf = async (table: string, id: string) =>
  (await database.db.query(`select * from tenant.${table} where saga = $1`, [id])).rows;

async function run(id: string, body: (s: SagaContext) => Promise<unknown>, db: SqlDatabase = database.db) {
  const definition = defineSaga(uniqueId('order'), body);
  await using worker = createCoordinator({ db, definitions: [definition], onError: () => undefined });
  await worker.begin(definition, { id, input: null });
  await worker.drain();
  return await worker.status(id);
}

it('writes the record with the role and search path of the connection, and commits with those of the step', async () => {
  const ended = await run('audited', (s) =>
    s.transaction('save', {
      retry: once,
      async run(tx) {
        await tx.query('set local role pg_monitor; set local search_path = tenant');
        await order(tx, s.id);
      },
    }),
  );
  expect(ended?.status).toBe('completed');
  expect(await rowsOf('audit', 'audited')).toEqual([{ saga: 'audited', who: 'pg_monitor' }]);
});

it.each([
  ['repeatable read', 'step'],
  ['serializable', 'step'],
  ['repeatable read', 'pool'],
])('repeats a step with its row locked if the row changes under %s, set by the %s', async (level, by) => {
  const setting = encodeURIComponent(`-c default_transaction_isolation=${level.replace(' ', '\\ ')}`);
  const pool = testPool(by === 'pool' ? `${database.url}?options=${setting}` : database.url);
  onTestFinished(() => pool.end());
  const id = uniqueId('isolated');
  const seen: unknown[] = [];
  const step = async (tx: SqlTransaction, { attempt }: { attempt: number }) => {
    if (by === 'step') await tx.query(`set transaction isolation level ${level}`);
    await order(tx, id);
    const { rowCount: renewed } = await database.db.query(
      `update saga_instance set next_run_at = next_run_at + interval '1 second'
       where id = (select id from saga_instance where id = $1 for update skip locked)`,
      [id],
    );
    const { rows } = await tx.query("select current_setting('transaction_isolation') as level");
    seen.push({ attempt, renewed, ...rows[0] });
  };
  const ended = await run(id, (s) => s.transaction('save', { retry: once, run: step }), pgDatabase(pool));
  expect(ended?.status).toBe('completed');
  expect(seen).toEqual([1, 0].map((renewed) => ({ attempt: 1, renewed, level })));
  expect(await rowsOf('orders', id)).toHaveLength(1);
});

it.each<[string, (tx: SqlTransaction, id: string) => Promise<unknown>]>([
  ['read-only transaction', (tx) => tx.query('set transaction read only')],
  ['duplicate key', (tx, id) => order(tx, id)],
  ['aborted', (tx) => tx.query('select 1 / 0').catch(() => undefined)],
])('gives the function the error of a record or commit that is refused: %s', async (cause, spoil) => {
  const id = uniqueId('refused');
  const isSpoilt = deferred();
  const ended = await run(id, async (s) => {
    const beside = s.step('beside', { run: () => isSpoilt.promise.then(() => 'kept'), compensate: () => 0 });
    const pay = s.transaction('pay', {
      retry: once,
      pivot: true,
      async run(tx) {
        await order(tx, id);
        await spoil(tx, id);
        setImmediate(isSpoilt.resolve);
      },
    });
    await Promise.allSettled([beside, pay]);
    throw new Error(`${await beside}: ${await pay.then(String, String)}`);
  });
  expect(ended).toMatchObject({ status: 'compensated', steps: { beside: { state: 'compensated' } } });
  expect(ended?.error).toMatch(new RegExp(`kept: .*${cause}`));
  expect(await rowsOf('orders', id)).toEqual([]);
});

it('turns back at a deadline that passes during a commit that is refused', async () => {
  const definition = defineSaga(
    'late',
    async (s) => {
      await s.transaction('save', { retry: once, run: (tx) => order(tx, s.id) }).catch(() => undefined);
      await s.step('ship', { pivot: true, run: () => 1 });
    },
    { deadlineMs: 500 },
  );
  await using worker = createCoordinator({
    db: database.db,
    definitions: [definition],
    onError: () => undefined,
  });
  await worker.begin(definition, { id: 'late', input: null });
  await worker.drain();
  expect(await worker.status('late')).toMatchObject({ status: 'compensated', reason: 'deadline' });
});
