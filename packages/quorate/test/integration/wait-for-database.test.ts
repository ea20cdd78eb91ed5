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
