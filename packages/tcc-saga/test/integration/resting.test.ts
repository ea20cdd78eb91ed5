// @tier slow
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { inSchema, migrate } from '@quorate/sql';
import { boundedDatabase, hintsOf } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, defineSaga, tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { afterAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { PostgresNotifier } from '../../src/stores/postgres/postgres-notifier.js';

const PATIENT = { timeout: 40_000, interval: 20 };
const LIMITS = { statementTimeoutMs: 60_000, idleTimeoutMs: 60_000 };
const LEASE_MS = 15_000;

const database = await freshDatabase('postgres');
const pool = new pg.Pool({ connectionString: database.url });
const db = inSchema(pgDatabase(pool), 'shop');
const listener = hintsOf(db)?.listener ?? expect.fail('a pool of pg has a listener');
await migrate(db, tccSagaSchema);
beforeEach(() => pool.query('delete from shop.saga_instance').then(() => undefined));
afterAll(async () => {
  await pool.end();
  await database.drop();
});

const checkout = defineSaga('checkout', (s) => s.step('a', { run: () => 1 }));
const listening = `from pg_stat_activity where datname = current_database() and query ~ '^(un)?listen "'`;
const listeners = async () => (await pool.query(`select ${listening}`)).rowCount;

/** The notifier of an idle coordinator, on a clock that the test moves. The listener has real time. */
async function resting() {
  const runtime = createVirtualRuntime();
  const notifier = new PostgresNotifier(boundedDatabase(db, LIMITS), runtime, listener);
  onTestFinished(() => notifier.close());
  const wake = vi.fn();
  const maySkipPolls = () => notifier.maySkipPolls([checkout], LEASE_MS, wake, vi.fn());
  const maySkipPollsLater = async () => {
    await runtime.advance(10_000);
    return maySkipPolls();
  };
  expect([await maySkipPolls(), await maySkipPollsLater()]).toEqual([false, false]);
  await vi.waitUntil(() => wake.mock.calls.length > 0, PATIENT);
  expect([await maySkipPolls(), await maySkipPollsLater()]).toEqual([false, true]);
  wake.mockClear();
  return {
    notifier,
    maySkipPolls,
    maySkipPollsLater,
    woken: () => vi.waitUntil(() => wake.mock.calls.length > 0, PATIENT),
  };
}

/** A process that runs no worker. */
function caller() {
  const coordinator = createCoordinator({ db, definitions: [checkout] });
  onTestFinished(() => coordinator.close());
  return coordinator;
}

it('wakes for a saga that another process begins, and stays alert until it has committed', async () => {
  const idle = await resting();
  await db.transaction(async (tx) => {
    await caller().begin(checkout, { input: undefined, tx });
    await idle.woken();
    expect(await idle.maySkipPolls()).toBe(false);
  });
  expect(await idle.maySkipPollsLater()).toBe(false);
});

it('rests beside a saga that is due in an hour, and wakes for its signal', async () => {
  const { id } = await caller().begin(checkout, { input: undefined, delayMs: 3_600_000 });
  const idle = await resting();
  await caller().signal(id, 'paid');
  await idle.woken();
});

it('wakes when another process lets go of a saga for a short pause', async () => {
  const idle = await resting();
  const napping = defineSaga('napping', async (s) => {
    for (let naps = 0; naps < 100; naps++) await s.sleep('nap', 2_000);
  });
  await using other = createCoordinator({ db, definitions: [napping] });
  await other.start();
  // It begins with a lease, which notifies nobody.
  await other.begin(napping, { input: undefined });
  await idle.woken();
});

it('does not rest while another process holds a lease, of which nobody has notified it', async () => {
  const idle = await resting();
  await pool.query(`insert into shop.saga_instance
    (id, definition, version, shape, status, input, state, deadline_ms, next_run_at, lease_owner, fence, attempts)
    values ('held', 'checkout', 1, '', 'running', '1', '{}', 0, now() + interval '15 seconds', 'dead', 1, 1)`);
  expect(await idle.maySkipPollsLater()).toBe(false);
});

it('wakes when its connection is lost, and rests again on a new one', async () => {
  const idle = await resting();
  await pool.query(`select pg_terminate_backend(pid) ${listening}`);
  await idle.woken();
  expect(await idle.maySkipPolls()).toBe(false);
  await vi.waitUntil(idle.maySkipPollsLater, PATIENT);
});

it('shares one connection with other parts, which the last of them ends', async () => {
  const [first, second] = [await resting(), await resting()];
  await vi.waitUntil(async () => (await listeners()) === 1, PATIENT);
  await first.notifier.close();
  await caller().begin(checkout, { input: undefined });
  await second.woken();
  await second.notifier.close();
  await vi.waitUntil(async () => (await listeners()) === 0, PATIENT);
});

it('sends one notification for all that a process makes due within two seconds', async () => {
  const runtime = createVirtualRuntime();
  const bounded = boundedDatabase(db, LIMITS);
  const query = vi.spyOn(bounded, 'query');
  const notifier = new PostgresNotifier(bounded, runtime, listener);
  for (let tenths = 0; tenths < 40; tenths++) {
    await notifier.announce();
    await runtime.advance(100);
  }
  expect(query).toHaveBeenCalledTimes(2);
});

it(
  'lets a coordinator with default options rest, and run what another process begins',
  { timeout: 180_000 },
  async () => {
    const texts: string[] = [];
    const own = pgDatabase(pool);
    const query = own.query.bind(own);
    own.query = (text, ...rest) => {
      texts.push(text);
      return query(text, ...rest);
    };
    await using worker = createCoordinator({ db: inSchema(own, 'shop'), definitions: [checkout] });
    await worker.start();
    // Two polls in a row without a claim.
    const rests = () =>
      texts.length > 2 && texts.slice(-2).every((text) => text.startsWith('select 1 as due'));
    await vi.waitUntil(rests, { ...PATIENT, timeout: 120_000 });
    const other = caller();
    const { id } = await other.begin(checkout, { input: undefined });
    expect(await other.wait(id)).toMatchObject({ status: 'completed', result: 1 });
    await worker.close();
    await vi.waitUntil(async () => (await listeners()) === 0, PATIENT);
  },
);
