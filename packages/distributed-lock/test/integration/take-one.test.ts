// The function for a single claim, compared with the statement for batches on every kind of row.
import { leaseRowBackend, lockSchema } from '@quorate/distributed-lock/postgres';
import { systemRuntime } from '@quorate/runtime';
import { inSchema, migrate, type SqlConnection } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { shortcutsOn } from '../../src/sql/lease-shortcuts.js';
import { TimelineReader } from '../../src/sql/lease-timeline.js';
import { migrateLocks, pgClient } from './sql-worlds.js';

const server = await freshDatabase('postgres');
const client = pgClient(server.url);
await migrateLocks(client.db);
afterAll(async () => {
  await client.end();
  await server.drop();
});

const call = { signal: new AbortController().signal };
const requestOf = (key: string) =>
  ({ key, owner: 'o "é"\n', mode: 'exclusive', permits: 1, total: 1, leaseMs: 36e5, wait: false }) as const;

/** A client that has recorded the timeline. Without the function, it sends the statement for batches. */
async function taker(hasFunction: boolean) {
  const connection = await client.pool.connect();
  onTestFinished(() => connection.release(true));
  const sent: string[] = [];
  const db: SqlConnection = {
    dialect: 'postgres',
    query(text, values) {
      if (text.includes('quorate_lock_take_one($1') && !hasFunction)
        return Promise.reject(Object.assign(new Error(), { code: '42883' }));
      sent.push(text);
      return connection.query(text, values as unknown[]) as never;
    },
  };
  const { take } = shortcutsOn(db, new TimelineReader(db));
  for (const key of ['first', 'second']) await take({ request: requestOf(key), leastFence: 0, call });

  /** Rolls the claim back. Times are rounded to hours from now. */
  return async (leastFence: number) => {
    await connection.query('begin');
    sent.length = 0;
    const answer = await take({ request: requestOf('k'), leastFence, call });
    expect(sent[0]?.includes('quorate_lock_take_one($1')).toBe(hasFunction);
    const table = await connection.query('select key, fence, state from quorate_lock order by key');
    await connection.query('rollback');
    const text = JSON.stringify({ answer, rows: table.rows, statements: sent.length });
    return text.replaceAll(/\d{13}(\.\d+)?/g, (ms) =>
      String(Math.round((Number(ms) - systemRuntime.now()) / 36e5)),
    );
  };
}

it('gives the same answer and leaves the same rows as the statement for batches', async () => {
  const [alone, inBatch] = [await taker(true), await taker(false)];
  const rival = await client.pool.connect();
  onTestFinished(() => rival.release(true));
  let granted = 0;
  // The timeline of this server is 1.
  for (const recorded of [1, 0, 7])
    for (const state of [undefined, '', 'held'])
      for (const floor of [0, 20])
        for (const isLocked of [false, true]) {
          await rival.query(`delete from quorate_lock; update quorate_lock_floor set fence = ${floor}`);
          await rival.query(`insert into quorate_lock values ('', $1, '')`, [recorded]);
          if (state !== undefined)
            await rival.query(`insert into quorate_lock values ('k', 10, $1)`, [state]);
          await rival.query('begin');
          if (isLocked) await rival.query(`select from quorate_lock where key = 'k' for update`);
          for (const leastFence of [0, 10, 11, 20, 21]) {
            const outcome = await alone(leastFence);
            expect(outcome, JSON.stringify({ recorded, state, floor, isLocked, leastFence })).toBe(
              await inBatch(leastFence),
            );
            if (outcome.includes('"taken"')) granted++;
          }
          await rival.query('rollback');
        }
  expect(granted).toBe(48);
});

it('grants locks with one statement each before its migration has run', async () => {
  const migrations = lockSchema.migrations.filter(({ id }) => id < 4);
  await migrate(inSchema(client.db, 'early'), { ...lockSchema, migrations });
  const db = pgDatabase(client.pool);
  const [query, sent] = [db.query.bind(db), [] as string[]];
  db.query = (text, ...rest) => (sent.push(text), query(text, ...rest));
  const backend = leaseRowBackend(inSchema(db, 'early'), { timeoutMs: 120_000 });
  const watch = { changed: () => undefined, lost: () => undefined };
  for (const key of ['a', 'b', 'c', 'd', 'e'])
    expect(await backend.claim(requestOf(key), call, watch)).toMatchObject({ state: 'granted', fence: 1 });
  expect(sent).toHaveLength(5);
});

it.each(['missing', 'forbidden', 'allowed'])(
  'keeps an open transaction alive if the function is %s',
  async (kind) => {
    const migrations = lockSchema.migrations.filter(({ id }) => id < 4 || kind !== 'missing');
    await migrate(inSchema(client.db, kind), { ...lockSchema, migrations });
    const connection = await client.pool.connect();
    onTestFinished(() => connection.release(true));
    const role = `${new URL(server.url).pathname.slice(1)}_${kind}`;
    await connection.query(
      `begin; create role "${role}"; grant usage on schema ${kind} to "${role}"; grant all on all tables in schema ${kind} to "${role}"`,
    );
    if (kind === 'forbidden')
      await connection.query(
        'revoke execute on function forbidden.quorate_lock_take_one_qualified from public',
      );
    await connection.query(`set local role "${role}"`);
    const db = pgDatabase(connection);
    const [query, sent] = [db.query.bind(db), [] as string[]];
    db.query = (text, ...rest) => (sent.push(text), query(text, ...rest));
    const backend = leaseRowBackend(inSchema(db, kind), { timeoutMs: 120_000 });
    const watch = { changed: () => undefined, lost: () => undefined };
    for (const key of ['a', 'b', 'c'])
      expect(await backend.claim(requestOf(key), call, watch)).toMatchObject({ state: 'granted', fence: 1 });
    expect(sent.at(-1)?.includes('take_one_qualified($1')).toBe(kind === 'allowed');
  },
);
