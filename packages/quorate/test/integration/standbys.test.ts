// Servers as people run them: with a standby, or with a binary log.
import { isolated, startStandby } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { defineSaga, quorate } from 'quorate';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';

const PATIENT = { timeout: 40_000, interval: 20 };
const order = defineSaga('order', (s) => s.waitFor('paid'));

// Commits wait for a standby that never comes, unless their session says otherwise.
const primary = await isolated('postgres', {
  settings: { synchronous_standby_names: 'absent', synchronous_commit: 'local' },
});
const admin = new pg.Pool({ connectionString: primary.url });
const waiting = new pg.Pool({ connectionString: primary.url, options: '-c synchronous_commit=on' });
const first = await quorate({ db: admin, sagas: [order], start: false });
const second = await quorate({ db: waiting, sagas: [order], start: false, migrate: false });
await first.coordinator.begin(order, { id: 'open', input: undefined });
afterAll(async () => {
  await Promise.all([first.close(), second.close()]);
  await Promise.all([admin.end(), waiting.end()]);
  await primary.stop();
});

const WRITES: Record<string, (q: typeof first) => Promise<unknown>> = {
  begin: (q) => q.coordinator.begin(order, { dedupeKey: 'a', input: undefined }),
  'begin in a transaction': (q) =>
    q.db.transaction((tx) => q.coordinator.begin(order, { id: 'b', input: undefined, tx })),
  signal: (q) => q.coordinator.signal('open', 'paid', true, { dedupeKey: 'c' }),
};

it.each(Object.entries(WRITES))(
  'a repeated %s waits for the standby that lacks the first',
  async (_, write) => {
    await write(first);
    const answered = vi.fn();
    const repeat = write(second).then(answered);
    const waiters = `from pg_stat_activity where wait_event = 'SyncRep'`;
    await vi.waitUntil(
      async () => answered.mock.calls.length > 0 || (await admin.query(`select ${waiters}`)).rowCount,
      PATIENT,
    );
    expect(answered).not.toHaveBeenCalled();
    await admin.query(`select pg_cancel_backend(pid) ${waiters}`);
    await repeat;
  },
);

it('the start waits for a standby until it is promoted', async () => {
  await using standby = await startStandby(primary);
  const pool = new pg.Pool({ connectionString: standby.url, options: '-c synchronous_commit=local' });
  onTestFinished(() => pool.end());
  const told: Error[] = [];
  const starting = quorate({ db: pool, waitForDatabase: true, onError: (error) => told.push(error) });
  await expect.poll(() => told[0]?.message, PATIENT).toContain('SERVER_READ_ONLY');
  await pool.query('select pg_promote()');
  await using q = await starting;
  expect(await q.locks.using('stock', () => 'held')).toBe('held');
});

it('the start is refused where the binary log has the format STATEMENT', async () => {
  await using server = await isolated('mysql', {
    settings: { 'log-bin': 'log', 'binlog-format': 'STATEMENT' },
  });
  const pool = createPool(server.url);
  await expect(quorate({ db: pool })).rejects.toThrow(/SERVER_UNSUITABLE: binlog_format/);
  await pool.end();
});
