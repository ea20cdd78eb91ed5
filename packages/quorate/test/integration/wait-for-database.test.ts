// @tier slow
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { quorate } from 'quorate';
import type { SqlDatabase } from 'quorate/sql';
import { pgDatabase } from 'quorate/sql/pg';
import { expect, it, onTestFinished } from 'vitest';

it('the start waits for a database that is away only on request, and never for a wrong password', async () => {
  const server = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: server.url });
  onTestFinished(() => pool.end().then(() => server.drop()));
  const real = pgDatabase(pool);
  const failing = (code: string, failures = 2): SqlDatabase => ({
    dialect: real.dialect,
    query: (...call) =>
      failures-- > 0 ? Promise.reject(Object.assign(new Error(code), { code })) : real.query(...call),
    transaction: (...call) => real.transaction(...call),
    session: (...call) => real.session(...call),
  });
  const told: Error[] = [];
  const waiting = { waitForDatabase: true, start: false, onError: (error: Error) => told.push(error) };
  await expect(quorate({ db: failing('ECONNREFUSED') })).rejects.toThrow('ECONNREFUSED');
  await expect(quorate({ db: failing('28P01'), ...waiting })).rejects.toThrow('28P01');
  await (await quorate({ db: failing('ECONNREFUSED'), ...waiting })).close();
  expect(told).toHaveLength(2);
});

/** A service that has its tables, and whose database refuses connections while `outage.isOn`. */
async function serviceWithOutage(retention: false | object) {
  const server = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: server.url });
  onTestFinished(() => pool.end().then(() => server.drop()));
  const real = pgDatabase(pool);
  const outage = { isOn: false, reports: 0 };
  const refuse = () => Promise.reject(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }));
  const db: SqlDatabase = {
    dialect: real.dialect,
    query: (...call) => (outage.isOn ? refuse() : real.query(...call)),
    transaction: (...call) => (outage.isOn ? refuse() : real.transaction(...call)),
    session: (...call) => (outage.isOn ? refuse() : real.session(...call)),
  };
  const q = await quorate({
    db,
    retention,
    waitForDatabase: true,
    start: false,
    onError: () => outage.reports++,
  });
  onTestFinished(() => q.close());
  outage.isOn = true;
  return { q, outage };
}

const PATIENT = { timeout: 30_000 };

it.each([
  ['jobs', {}],
  ['relay', false],
] as const)(
  'the start of the %s waits for a database that fails after the migrations',
  async (_, retention) => {
    const { q, outage } = await serviceWithOutage(retention);
    const mails: unknown[] = [];
    const starting = q.start({ mail: ({ payload }) => void mails.push(payload) });
    await expect.poll(() => outage.reports, PATIENT).toBeGreaterThan(0);
    outage.isOn = false;
    await starting;
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'mail', payload: 1 }));
    await expect.poll(() => mails, PATIENT).toContain(1);
  },
);

it('close ends a start that waits', async () => {
  const { q, outage } = await serviceWithOutage({});
  const starting = q.start().catch((error: unknown) => error);
  await expect.poll(() => outage.reports, PATIENT).toBeGreaterThan(0);
  await q.close();
  expect(await starting).toMatchObject({ code: 'QUORATE_CLOSED' });
});
