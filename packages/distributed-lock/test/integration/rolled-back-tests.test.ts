// Test suites often give each test one connection, in a transaction that is rolled back at its end.
import { leaseRowBackend } from '@quorate/distributed-lock/postgres';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { migrateLocks } from './sql-worlds.js';

async function connect(url: string, schema: string | undefined) {
  const client = new pg.Client(url);
  await client.connect();
  onTestFinished(() => client.end());
  // A claim that waits for another transaction fails.
  await client.query(`set lock_timeout = '5s'`);
  const db = pgDatabase(client, { schema });
  const backend = leaseRowBackend(db, { timeoutMs: 120_000 });
  const claim = (key: string) =>
    backend.claim(
      { key, owner: key, mode: 'exclusive', permits: 1, total: 1, leaseMs: 600_000, wait: false },
      { signal: new AbortController().signal },
      { changed: () => undefined, lost: () => undefined },
    );
  return { client, db, claim };
}

it.each([undefined, 'shop'])(
  'the first claims of two keys do not block each other (schema %s)',
  async (schema) => {
    const database = await freshDatabase('postgres');
    onTestFinished(() => database.drop());
    const [first, second] = [await connect(database.url, schema), await connect(database.url, schema)];
    await migrateLocks(first.db);
    for (const { client } of [first, second]) await client.query('begin');
    expect(await first.claim('a')).toMatchObject({ state: 'granted' });
    expect(await second.claim('b')).toMatchObject({ state: 'granted' });
    for (const { client } of [first, second]) await client.query('rollback');

    // The session that left the timeline to the other one records it with its next claim.
    await second.claim('c');
    const { rows } = await second.client.query(
      `select convert_from(key, 'utf8') as key from ${schema ?? 'public'}.quorate_lock order by key`,
    );
    expect(rows).toEqual([{ key: '' }, { key: 'c' }]);
  },
);

it('a role without advisory locks makes its first claim in an open transaction', async () => {
  const database = await freshDatabase('postgres');
  onTestFinished(() => database.drop());
  const { client, db, claim } = await connect(database.url, undefined);
  await migrateLocks(db);
  // The role ends with the transaction.
  await client.query(`begin;
    create role without_advisory_locks;
    grant select, insert, update on quorate_lock, quorate_lock_floor to without_advisory_locks;
    revoke execute on function pg_try_advisory_xact_lock(int, int) from public;
    set local role without_advisory_locks`);
  expect(await claim('a')).toMatchObject({ state: 'granted' });
  expect((await client.query(`select from quorate_lock where key = ''`)).rowCount).toBe(1);
});
