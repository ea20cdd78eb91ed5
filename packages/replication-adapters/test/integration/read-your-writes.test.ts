import { readYourWrites } from '@quorate/replication-adapters/pg';
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated, startStandby } from '@quorate/testing';
import { drizzle } from 'drizzle-orm/node-postgres';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { Kysely, PostgresDialect } from 'kysely';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

const orders = pgTable('orders', { id: integer().primaryKey() });
let servers: Awaited<ReturnType<typeof isolated>>[] = [];
let pools: pg.Pool[] = [];
const [PRIMARY, FIRST, SECOND] = [0, 1, 2];
const pool = (at: number): pg.Pool => {
  const one = pools[at];
  if (one === undefined) throw new Error(`there is no pool ${String(at)}`);
  return one;
};
/** Stops a replica's clock: it receives the log and does not apply it. */
async function freeze(at: number): Promise<void> {
  await pool(at).query('select pg_wal_replay_pause()');
  await expect
    .poll(async () => (await pool(at).query<object>('select pg_get_wal_replay_pause_state() as state')).rows)
    .toEqual([{ state: 'paused' }]);
}
const thaw = (at: number) => pool(at).query('select pg_wal_replay_resume()');

beforeAll(async () => {
  const primary = await isolated('postgres');
  servers = [primary, ...(await Promise.all([startStandby(primary), startStandby(primary)]))];
  pools = servers.map(({ url }) => new pg.Pool({ connectionString: url, max: 4 }));
  await pool(PRIMARY).query('create table orders (id int primary key)');
});

afterAll(async () => {
  await Promise.all(pools.map((one) => one.end()));
  await Promise.all(servers.map((server) => server.stop()));
});

it('refuses Aurora by name when it declines a position', async () => {
  await pool(PRIMARY).query(`create schema aurora;
    create function aurora.pg_current_wal_insert_lsn() returns pg_lsn language plpgsql
    as $$ begin raise feature_not_supported using message = 'not supported for Aurora'; end $$`);
  const aurora = new pg.Pool({
    connectionString: servers[0]?.url,
    options: '-c search_path=aurora,pg_catalog',
  });
  pools.push(aurora);
  const reads = readYourWrites(aurora, [pool(FIRST)], { answerMs: 20_000 });
  await expect(reads.token()).rejects.toMatchObject({ code: 'ENGINE_UNSUPPORTED' });
  await expect(reads.reader('0/1')).rejects.toMatchObject({ code: 'ENGINE_UNSUPPORTED' });
});

describe('a user of read replicas sees their own writes', () => {
  it('from a replica that has caught up, else from the primary', async () => {
    const db = readYourWrites(pool(PRIMARY), [pool(FIRST), pool(SECOND)], { answerMs: 60_000 });
    await freeze(FIRST);
    await db.primary.query('insert into orders values (1)');
    const token = await db.token();
    let reader = await db.reader(token);
    while (reader === db.primary) {
      await sleep(systemRuntime, 10);
      reader = await db.reader(token);
    }
    expect(reader).toBe(pool(SECOND));
    expect((await reader.query('select id from orders')).rows).toEqual([{ id: 1 }]);

    await freeze(SECOND);
    await db.primary.query('insert into orders values (2)');
    const later = await db.token();
    expect(await db.reader(later)).toBe(db.primary);
    // Somebody else may read a replica that is behind.
    expect(await db.reader()).not.toBe(db.primary);
    await Promise.all([thaw(FIRST), thaw(SECOND)]);
    while ((await db.reader(later)) === db.primary) await sleep(systemRuntime, 10);
    await expect(db.reader('yesterday')).rejects.toMatchObject({ code: 'INVALID_TOKEN' });
  });

  it('through Drizzle', async () => {
    const db = readYourWrites(pool(PRIMARY), [pool(FIRST)], { client: (client) => drizzle({ client }) });
    await db.primary.insert(orders).values({ id: 10 });
    const reader = await db.reader(await db.token());
    expect(await reader.select().from(orders)).toContainEqual({ id: 10 });
  });

  it('through Kysely', async () => {
    const db = readYourWrites(pool(PRIMARY), [pool(FIRST)], {
      client: (client) =>
        new Kysely<{ orders: { id: number } }>({ dialect: new PostgresDialect({ pool: client }) }),
    });
    await db.primary.insertInto('orders').values({ id: 20 }).execute();
    const reader = await db.reader(await db.token());
    expect(await reader.selectFrom('orders').selectAll().execute()).toContainEqual({ id: 20 });
  });

  it('while a replica is away, and after one was promoted', async () => {
    const db = readYourWrites(pool(PRIMARY), [pool(FIRST), pool(SECOND)]);
    await servers[FIRST]?.pause();
    const token = await db.token();
    for (let n = 0; n < 4; n++) expect(await db.reader(token)).not.toBe(pool(FIRST));
    await servers[FIRST]?.resume();
    // A pool without a listener for `error`, as users have it, survives that too.
    await servers[FIRST]?.restart();
    await pool(SECOND).query('select pg_promote()');
    await pool(SECOND).query('create table of_its_own (id int)');
    const fresh = readYourWrites(pool(PRIMARY), [pool(SECOND)], { answerMs: 60_000 });
    expect(await fresh.reader(token)).toBe(pool(PRIMARY));
  });

  it.each([false, true])(
    'not from a replica that stayed on the old timeline (in tokens: %s)',
    async (timelineInTokens) => {
      // The second replica was promoted above. The first follows the old primary, whose log gets further.
      const [promoted, stranded] = [pool(SECOND), pool(FIRST)];
      const options = { answerMs: 60_000, ...(!timelineInTokens && { timelineInTokens }) };
      const db = readYourWrites(promoted, [stranded], options);
      await promoted.query('insert into of_its_own values (1)');
      const token = await db.token();
      expect(token).toMatch(timelineInTokens ? /^\w+\/\w+@\d+\.2$/ : /^\w+\/\w+$/);
      await pool(PRIMARY).query('select pg_switch_wal()');
      await pool(PRIMARY).query('delete from orders where id = (select min(id) from orders)');
      const old = readYourWrites(pool(PRIMARY), [stranded], options);
      const ahead = await old.token();
      while ((await old.reader(ahead)) !== stranded) await sleep(systemRuntime, 10);
      const compared = await stranded.query('select pg_last_wal_replay_lsn() > $1 as is_ahead', [
        token.split('@')[0],
      ]);
      expect(compared.rows).toEqual([{ is_ahead: true }]);
      expect(await db.reader(token)).toBe(promoted);
    },
  );
});
