// @tier slow
// A counter that misses a scan would let every test of costs pass.
import { existsSync } from 'node:fs';
import { systemRuntime } from '@quorate/runtime';
import Database from 'better-sqlite3';
import { Redis } from 'ioredis';
import { expect, it } from 'vitest';
import {
  countedMysql,
  countedPostgres,
  countedRedis,
  countedSqlite,
  countingRelay,
  delayingRelay,
  elementsVisited,
  freshDatabase,
  service,
} from '../../src/index.js';

const numbers = Array.from({ length: 1_000 }, (_, n) => n);

async function tellsScanFromLookup(
  readsOf: (work: () => unknown) => Promise<number>,
  run: (text: string) => unknown,
) {
  await run('create table t (id integer primary key, name text)');
  await run(`insert into t values ${numbers.map((n) => `(${n}, '${'x'.repeat(100)}')`).join()}`);
  const lookup = await readsOf(() => run('select * from t where id = 7'));
  expect(lookup).toBeGreaterThan(0);
  expect(await readsOf(() => run(`select * from t where name = 'none'`))).toBeGreaterThan(20 * lookup);
}

it('counts rows on PostgreSQL', async () => {
  await using database = await freshDatabase('postgres');
  await using counted = countedPostgres(database.url);
  await tellsScanFromLookup(counted.readsOf, (text) => counted.client.query(text));
});

it('counts rows on MariaDB', async () => {
  await using database = await freshDatabase('mysql');
  await using counted = countedMysql(database.url);
  await tellsScanFromLookup(counted.readsOf, (text) => counted.client.query(text));
});

it.runIf(existsSync('/proc/thread-self/io'))('counts pages on SQLite', async () => {
  await using counted = countedSqlite((file) => new Database(file));
  await tellsScanFromLookup(counted.readsOf, (text) => counted.client.prepare(text).run());
});

it('counts elements on Redis, also those that a script keeps to itself', async () => {
  await using counted = countedRedis(await service('redis'));
  const { client, readsOf } = counted;
  const key = `counted-list:${process.pid}`;
  await client.rpush(key, ...numbers);
  expect(await readsOf(() => client.lrange(key, 0, 9))).toBe(10);
  expect(await readsOf(() => client.eval(`return #redis.call('LRANGE', KEYS[1], 0, -1)`, 1, key))).toBe(
    1_001,
  );
  await client.del(key);
});

it('counts the elements of Maps and Sets that are visited', () => {
  const [set, map] = [new Set(numbers), new Map(numbers.entries())];
  expect(elementsVisited(() => [...set, ...map.values()])).toBe(2_002);
  expect(elementsVisited(() => map.get(7))).toBe(0);
});

it('counts and delays round trips', async () => {
  await using far = await delayingRelay(await service('redis'), 20);
  await using relay = await countingRelay(far.url);
  const client = new Redis(relay.url);
  await client.ping();
  const [trips, startMs] = [relay.trips, systemRuntime.monotonic()];
  await client.ping();
  await client.ping();
  expect(relay.trips - trips).toBe(2);
  // A slow machine only adds to it.
  expect(systemRuntime.monotonic() - startMs).toBeGreaterThanOrEqual(40);
  client.disconnect();
});
