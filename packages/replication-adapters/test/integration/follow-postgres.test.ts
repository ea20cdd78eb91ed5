// @tier slow
import { followPostgres } from '@quorate/replication-adapters/pg';
import { redisTarget } from '@quorate/replication-adapters/redis';
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import pg from 'pg';
import { expect, it } from 'vitest';

it('keeps Redis equal to PostgreSQL while each is killed, and after the server deleted log that was needed', async () => {
  await using server = await isolated('postgres', {
    settings: { max_slot_wal_keep_size: '16MB', max_wal_size: '32MB', wal_keep_size: '0' },
  });
  await using cache = await isolated('redis');
  const pool = new pg.Pool({ connectionString: server.url, max: 3 });
  pool.on('error', () => undefined);
  const redis = new Redis(cache.url, { maxRetriesPerRequest: 1 });
  redis.on('error', () => undefined);
  await pool.query(`create table product (id int primary key, name text, note text);
    insert into product select i, 'old', null from generate_series(1, 50) i;
    create publication cache for table product`);

  let stop = new AbortController();
  const problems: string[] = [];
  const follow = (): Promise<void> =>
    followPostgres({
      connect: () =>
        new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
      slot: 'cache',
      publication: 'cache',
      target: redisTarget(redis, { prefix: 'shop:' }),
      signal: stop.signal,
      onError: (error) => problems.push(error.message),
    });
  let following = follow();

  const written = { count: 0, going: true };
  const writer = (async () => {
    for (let n = 0; written.going; n++) {
      const id = n % 80;
      const text =
        n % 5 === 0
          ? `delete from product where id = ${String(id)}`
          : `insert into product values (${String(id)}, '${String(n)}', ${n % 2 === 0 ? 'null' : `'x'`})
             on conflict (id) do update set name = excluded.name, note = excluded.note`;
      await pool.query(text).catch(() => sleep(systemRuntime, 20));
      written.count++;
    }
  })();

  /** Waits for the end of a copy: the lasting slot is made after the last row has arrived. */
  const copied = () =>
    expect
      .poll(async () => (await pool.query<object>('select slot_name from pg_replication_slots')).rows)
      .toEqual([{ slot_name: 'cache' }]);

  /** Waits until a change that is made now has arrived, and compares all rows. */
  const agree = async (what: string): Promise<void> => {
    written.going = false;
    await writer;
    const mark = `mark ${what}`;
    await pool.query(`insert into product values (999, $1) on conflict (id) do update set name = $1`, [mark]);
    await expect.poll(() => redis.hget('shop:product:999', 'name').catch(() => undefined)).toBe(mark);
    const { rows } = await pool.query<{ id: number; name: string; note: string | null }>(
      'select * from product order by id',
    );
    // A new copy ends with the removal of what is no longer there.
    const copies = async (): Promise<unknown> => {
      const names = (await redis.keys('shop:product:*')).filter((name) => /:\d+$/.test(name));
      const all = await Promise.all(names.map((name) => redis.hgetall(name)));
      return all
        .map(({ id, name, note }) => ({ id: Number(id), name, note: note ?? null }))
        .sort((a, b) => a.id - b.id);
    };
    await expect.poll(copies, { message: what }).toEqual(rows);
    await copied();
  };

  await expect.poll(() => written.count).toBeGreaterThan(100);
  await copied();
  // The cache comes back empty, and gets a new copy.
  await cache.kill();
  await cache.restart();
  await expect.poll(() => redis.exists('shop:postgres:position').catch(() => 0)).toBe(1);
  await server.kill();
  await server.restart();
  const since = written.count;
  await expect.poll(() => written.count).toBeGreaterThan(since + 100);
  await agree('after both were killed');

  stop.abort();
  await following;
  await pool.query('delete from product where id < 40');
  // More log than the slot may hold back.
  const slotAfterMoreLog = async (): Promise<unknown> => {
    await pool.query('select pg_switch_wal(), txid_current()');
    await pool.query('checkpoint');
    return (await pool.query('select wal_status from pg_replication_slots')).rows;
  };
  await expect.poll(slotAfterMoreLog).toEqual([{ wal_status: 'lost' }]);
  stop = new AbortController();
  following = follow();
  await agree('after the slot was lost');
  expect(problems.join('\n')).toContain('a new copy begins');
  stop.abort();
  await following;
  redis.disconnect();
  await pool.end();
});

it('notices that Redis lost its data between two batches, although no command failed', async () => {
  await using cache = await isolated('redis');
  const redis = new Redis(cache.url);
  const target = redisTarget(redis);
  const batch = { changes: [], committedAtMs: undefined, first: false };
  // During a copy, and after one.
  for (const position of [undefined, 1n]) {
    await target.apply({ ...batch, snapshot: true, first: true, position });
    expect(await target.hasCopy()).toBe(position !== undefined);
    await redis.flushall();
    const next = target.apply({ ...batch, snapshot: position === undefined, position: 2n });
    await expect(next).rejects.toMatchObject({ code: 'COPY_LOST' });
    expect(await target.hasCopy()).toBe(false);
  }
  await redis.quit();
});

it('loads only the table that has changed, and removes the rows of one that has left', async () => {
  await using server = await isolated('postgres');
  await using cache = await isolated('redis');
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
  const redis = new Redis(cache.url);
  await pool.query(`create table a (id int primary key, n int); create table b (id int primary key); create table c (like a including all);
    insert into a values (1, 1), (2, 2); insert into b values (1); insert into c values (1); create publication p for table a, b, c`);
  const target = redisTarget(redis);
  const loaded: string[] = [];
  const following = followPostgres({
    connect: () =>
      new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
    slot: 'cache',
    publication: 'p',
    target: {
      ...target,
      async apply(batch, signal) {
        if (batch.snapshot || batch.reload?.step === 'rows')
          loaded.push(...batch.changes.flatMap((change) => ('table' in change ? [change.table.name] : [])));
        // Redis goes back to before the rows of the first attempt, which left its checkpoint as it is.
        if (batch.reload?.step === 'end' && loaded.length === 6) await redis.del('a:copied', 'a:3');
        await target.apply(batch, signal);
      },
    },
    onError: () => undefined,
  });
  await expect.poll(() => redis.exists('postgres:position')).toBe(1);
  await pool.query('alter publication p drop table a, c');
  await pool.query(
    'delete from a where id = 1; insert into a values (3, 3); alter publication p add table a',
  );
  await pool.query('update a set n = 9 where id = 2');
  await expect.poll(() => loaded.join('')).toBe('aabcaaaa');
  await expect
    .poll(() => following.health().tables)
    .toEqual(['a', 'b'].map((table) => ({ table, state: 'streaming' })));
  expect((await redis.keys('[abc]:*')).sort()).toEqual(['a:2', 'a:3', 'a:rows', 'b:1', 'b:rows']);
  expect(await redis.hget('a:2', 'n')).toBe('9');
  await following.close();
  await Promise.all([pool.end(), redis.quit()]);
});

it('waits for a server that is away when the first copy is due', async () => {
  await using server = await isolated('postgres');
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
  await pool.query('create table product (id int primary key); create publication cache for table product');
  await pool.end();
  await server.kill();

  const stop = new AbortController();
  const away = deferred();
  const copied = deferred();
  const following = followPostgres({
    connect: () =>
      new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
    slot: 'cache',
    publication: 'cache',
    target: {
      hasCopy: () => Promise.resolve(false),
      apply: ({ position }) => {
        if (position !== undefined) copied.resolve();
        return Promise.resolve();
      },
    },
    signal: stop.signal,
    onError: () => {
      away.resolve();
    },
  });
  await away.promise;
  await server.restart();
  await copied.promise;
  stop.abort();
  await following;
});
