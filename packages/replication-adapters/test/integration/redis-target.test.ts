// @tier slow
import { followPostgres, type FollowPostgresOptions } from '@quorate/replication-adapters/pg';
import { redisTarget } from '@quorate/replication-adapters/redis';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import pg from 'pg';
import { afterAll, expect, it, onTestFinished } from 'vitest';

const [server, cache] = await Promise.all([isolated('postgres'), isolated('redis')]);
const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {});
const redis = new Redis(cache.url).on('error', () => {});
afterAll(async () => {
  redis.disconnect();
  await pool.end();
  await Promise.all([server.stop(), cache.stop()]);
});

/** Follows the publication `name` under a client's prefix and one of ours. */
function follow(name: string, more: Partial<FollowPostgresOptions> = {}) {
  const client = new Redis(cache.url, { keyPrefix: 'app:' }).on('error', () => {});
  const following = followPostgres({
    connect: () =>
      new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
    slot: name,
    publication: name,
    target: redisTarget(client, { prefix: `${name}:` }),
    onError: () => {},
    ...more,
  });
  onTestFinished(() => following.close().then(() => client.disconnect()));
  return following;
}

/** Waits until these are all hashes under a prefix. */
async function expectRows(name: string, rows: Record<string, Record<string, string>>): Promise<void> {
  const hashes = async () => {
    const [, keys] = await redis.scan(0, 'MATCH', `app:${name}:*`, 'COUNT', 10_000, 'TYPE', 'hash');
    return Object.fromEntries(
      await Promise.all(
        keys.map(async (key) => [key.slice(`app:${name}:`.length), await redis.hgetall(key)] as const),
      ),
    );
  };
  await expect.poll(hashes).toEqual(rows);
}

it('gives every row a hash of its own with its present columns', async () => {
  const body = 'x'.repeat(3_000);
  await pool.query(`create table doc (id text primary key, body text, secret text); alter table doc alter body set storage external;
    create table pair (a text, b text, n int, primary key (a, b)); alter table pair replica identity full;
    create table late (id int primary key); insert into late values (1);
    insert into doc values ('a', '${body}', 's'), ('b', null, 's'); create publication names for table doc, pair`);
  void follow('names');
  const b = { id: 'b', secret: 's' };
  await expectRows('names', { 'doc:a': { id: 'a', body, secret: 's' }, 'doc:b': b });
  await pool.query(
    `update doc set id = 'rows' where id = 'a'; insert into pair values ('x:y', 'z', 1), ('x', 'y:z', 2); update pair set n = n + 10`,
  );
  const docs = { 'doc:#["rows"]': { id: 'rows', body, secret: 's' }, 'doc:b': b };
  const second = { 'pair:#["x","y:z"]': { a: 'x', b: 'y:z', n: '12' } };
  await expectRows('names', { ...docs, 'pair:x:y:z': { a: 'x:y', b: 'z', n: '11' }, ...second });
  await pool.query(`delete from pair where n = 11`);
  await expectRows('names', { ...docs, ...second });
  await pool.query(`truncate pair`);
  await expectRows('names', docs);
  await pool.query(
    `alter table doc drop secret; alter publication names add table late; insert into late values (2)`,
  );
  await expectRows('names', {
    'doc:#["rows"]': { id: 'rows', body },
    'doc:b': { id: 'b' },
    'late:1': { id: '1' },
    'late:2': { id: '2' },
  });
});

it('copies a partitioned table, with rows that move and partitions that come and go', async () => {
  await pool.query(`create table sale (id int primary key) partition by range (id);
    create table early partition of sale for values from (0) to (10);
    create table middle partition of sale for values from (10) to (20);
    create table last (id int primary key); insert into last values (21); insert into sale values (1), (2), (11);
    create publication parts for table sale with (publish_via_partition_root)`);
  const sales = (...ids: string[]) => Object.fromEntries(ids.map((id) => [`sale:${id}`, { id }]));
  void follow('parts');
  await expectRows('parts', sales('1', '2', '11'));
  await pool.query('update sale set id = 12 where id = 2');
  await expectRows('parts', sales('1', '11', '12'));
  // The log has no change for the rows of either partition.
  await pool.query(`alter table sale attach partition last for values from (20) to (30); drop table early;
    insert into sale values (13)`);
  await expectRows('parts', sales('11', '12', '13', '21'));
});

it('holds its position while a table waits for its reload, also over a restart', async () => {
  await pool.query(`create table slow (id int primary key, n int); create table prompt (id int primary key);
    insert into slow values (1, 1); create publication held for table slow, prompt`);
  const position = async () => BigInt((await redis.get('app:held:postgres:position')) ?? 0);
  let following = follow('held');
  await expect.poll(position).not.toBe(0n);
  await following.close();
  const before = await position();

  // The reload cannot begin before this transaction ends.
  const open = await pool.connect();
  onTestFinished(() => open.release(true));
  await open.query('begin; select txid_current()');
  await pool.query('alter table slow alter n type int using 2');
  const { rows } = await pool.query<{ at: string }>(`select pg_current_wal_insert_lsn() - '0/0' as at`);
  await pool.query('insert into prompt values (1)');
  following = follow('held');
  await expectRows('held', { 'slow:1': { id: '1', n: '1' }, 'prompt:1': { id: '1' } });
  await following.close();
  expect(await position()).toBe(before);

  await open.query('rollback');
  void follow('held');
  await expect.poll(position).toBeGreaterThan(BigInt(rows[0]?.at ?? 0));
  expect(await redis.hget('app:held:slow:1', 'n')).toBe('2');
});

it('keeps every digit, also with the parsers of pg', async () => {
  await pool.query(`create table exact (id int primary key, at timestamptz, doc jsonb, small jsonb, far float8, yes bool);
    insert into exact values (1, '2026-05-01 10:00:00.1234+00', '[1234567890123456789]', '{"a": 1}', 'Infinity', true);
    create publication digits for table exact`);
  void follow('digits', { types: pg.types });
  const row = {
    id: '1',
    at: '2026-05-01T10:00:00.123400Z',
    doc: '[1234567890123456789]',
    small: '{"a":1}',
    far: 'Infinity',
    yes: 'true',
  };
  await expectRows('digits', { 'exact:1': row });
});

it("copies anew when Redis reloads an older file, and leaves a stranger's copy alone", async () => {
  await pool.query(`create table price (id int primary key, cents int); insert into price values (1, 10), (2, 20);
    create publication older for table price`);
  const following = follow('older');
  await expect.poll(() => redis.exists('app:older:postgres:position')).toBe(1);
  await redis.save();
  await pool.query('update price set cents = 99 where id = 1; delete from price where id = 2');
  await expectRows('older', { 'price:1': { id: '1', cents: '99' } });
  await cache.kill();
  await cache.restart();
  await pool.query('insert into price values (3, 30)');
  const rows = { 'price:1': { id: '1', cents: '99' }, 'price:3': { id: '3', cents: '30' } };
  await expectRows('older', rows);

  // The last step of the copy, or an empty batch, may find the stranger before the deletion is answered.
  const ending = following.catch((error: unknown) => error);
  await redis.set('app:older:postgres:checkpoint', 'pg1 99/5 1 shape 1000 999@0');
  await pool.query('delete from price');
  expect(await ending).toMatchObject({ code: 'SOURCE_CHANGED' });
  await expectRows('older', rows);
  expect(following.health().status).toBe('stalled');
});
