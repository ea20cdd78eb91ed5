import type { ClaimRequest, LockBackend } from '@quorate/distributed-lock';
import { leaseRowBackend, lockSchema, pruneLeases } from '@quorate/distributed-lock/postgres';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { countedPostgres, freshDatabase } from '@quorate/testing';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { readRow, writeRow } from '../../src/sql/lease-statements.js';
import { migrateLocks, pgClient } from './sql-worlds.js';

const server = await freshDatabase('postgres');
const client = pgClient(server.url);
const { db } = client;
const call = {
  get signal() {
    return new AbortController().signal;
  },
};
const watch = { changed: () => undefined, lost: () => undefined };
const KEYS = Array.from({ length: 64 }, (_, at) => `key "${at}" é\\`);
const SLOW = { timeoutMs: 120_000 };

beforeAll(() => migrateLocks(db));
beforeEach(async () => {
  await db.query('truncate quorate_lock');
});
afterAll(async () => {
  await client.end();
  await server.drop();
});

function claim(backend: LockBackend, key: string, owner = 'o') {
  const request: ClaimRequest = {
    key,
    owner,
    mode: 'exclusive',
    permits: 1,
    total: 1,
    leaseMs: 600_000,
    wait: false,
  };
  return backend.claim(request, call, watch);
}

const release = (backend: LockBackend, key: string, owner = 'o') => backend.release({ key, owner }, call);

describe('claims of lease rows that arrive together', () => {
  it('share one statement, and so do their releases', async () => {
    let statements = 0;
    const counting = pgDatabase(client.pool);
    const query = counting.query.bind(counting);
    counting.query = (...given) => {
      statements++;
      return query(...given);
    };
    const backend = leaseRowBackend(counting, SLOW);
    for (const fence of [1, 3]) {
      statements = 0;
      const grants = await Promise.all(KEYS.map((key) => claim(backend, key)));
      expect(grants).toMatchObject(KEYS.map(() => ({ state: 'granted', fence })));
      expect(await Promise.all(KEYS.map((key) => release(backend, key)))).toEqual(KEYS.map(() => 'released'));
      expect(statements).toBe(2);
    }
  });

  it('give each key to one client, in whatever order they ask', async () => {
    const backends = [0, 1, 2, 3].map(() => leaseRowBackend(db, SLOW));
    for (let round = 0; round < 2; round++) {
      const winners = await Promise.all(
        backends.map(async (backend, at) => {
          const keys = at % 2 === 0 ? KEYS : [...KEYS].reverse();
          const results = await Promise.all(keys.map((key) => claim(backend, key, `o${at}`)));
          return keys.filter((_, place) => results[place]?.state === 'granted');
        }),
      );
      expect(winners.flat().sort()).toEqual([...KEYS].sort());
      await Promise.all(
        backends.flatMap((backend, at) => (winners[at] ?? []).map((key) => release(backend, key, `o${at}`))),
      );
    }
  });

  it('do not wait for a row that somebody has locked', async () => {
    const backend = leaseRowBackend(db, SLOW);
    for (const key of ['free', 'locked', 'held', 'held and locked']) await claim(backend, key);
    for (const key of ['free', 'locked']) await release(backend, key);
    const { late } = await db.transaction(async (tx) => {
      await tx.query(`select from quorate_lock where key in ('locked', 'held and locked') for update`);
      const late = Promise.all([claim(backend, 'locked'), release(backend, 'held and locked')]);
      const others = await Promise.all([
        claim(backend, 'free'),
        claim(backend, 'new'),
        release(backend, 'held'),
      ]);
      expect(others).toMatchObject([{ state: 'granted' }, { state: 'granted' }, 'released']);
      return { late };
    });
    expect(await late).toMatchObject([{ state: 'granted' }, 'released']);
  });

  it('do not fail with one that the server refuses, or whose row is damaged', async () => {
    await db.query(`alter table quorate_lock add constraint picky check (key <> 'refused')`);
    await db.query(`insert into quorate_lock (key, fence, state) values ('damaged', 1, '?')`);
    const backend = leaseRowBackend(db, SLOW);
    const ends = await Promise.allSettled(['a', 'refused', 'damaged', 'b'].map((key) => claim(backend, key)));
    expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected', 'fulfilled']);
  });
});

it('takes and frees locks in tables that lack the third migration', async () => {
  await using own = await freshDatabase('postgres');
  const earlier = pgClient(own.url);
  try {
    await migrate(earlier.db, { ...lockSchema, migrations: lockSchema.migrations.slice(0, 2) });
    const backend = leaseRowBackend(earlier.db, SLOW);
    for (const key of ['a', 'b']) {
      expect(await claim(backend, key)).toMatchObject({ state: 'granted', fence: 1 });
      expect(await claim(backend, key, 'other')).toMatchObject({ state: 'busy' });
      expect(await release(backend, key)).toBe('released');
    }
  } finally {
    await earlier.end();
  }
});

it('reads no more rows for a lock, or for each row in a prune, with ten times as many keys', async () => {
  const own = await freshDatabase('postgres');
  const counted = countedPostgres(own.url);
  const database = pgDatabase(counted.client);
  await migrateLocks(database);
  const costs: { locks: number; prune: number }[] = [];
  for (const size of [1_000, 10_000]) {
    await database.query('truncate quorate_lock');
    await database.query(
      `insert into quorate_lock select convert_to('k' || n, 'utf8'), 1, '', now() - make_interval(days => n % 2) from generate_series(1, ${size}) n`,
    );
    await database.query('analyze quorate_lock');
    const backend = leaseRowBackend(database, SLOW);
    const keys = KEYS.map((_, at) => `k${2 * at + 2}`);
    const locks = await counted.readsOf(async () => {
      await Promise.all(keys.map((key) => claim(backend, key)));
      await Promise.all(keys.map((key) => release(backend, key)));
    });
    const prune = await counted.readsOf(async () => {
      expect(await pruneLeases(database, { olderThanMs: 3_600_000, batchSize: 100 })).toBe(size / 2);
    });
    costs.push({ locks, prune: prune / size });
  }
  await counted[Symbol.asyncDispose]();
  await own.drop();
  const [usual, large] = costs;
  expect(large?.locks).toBeLessThanOrEqual(1.5 * (usual?.locks ?? 0));
  expect(large?.prune).toBeLessThanOrEqual(1.5 * (usual?.prune ?? 0));
});

describe('a claim that waits without a listener', () => {
  it.each(['this', 'another'])('is told of a release by %s process', async (releaser) => {
    const backend = leaseRowBackend(db, SLOW);
    const holder = releaser === 'this' ? backend : leaseRowBackend(db, SLOW);
    await claim(holder, 'k');
    const changed = vi.fn();
    const request = { key: 'k', owner: 'next', mode: 'exclusive', permits: 1, total: 1 } as const;
    const ask = () =>
      backend.claim({ ...request, leaseMs: 600_000, wait: true }, call, { ...watch, changed });
    expect(await ask()).toEqual({ state: 'waiting' });
    expect(changed).not.toHaveBeenCalled();
    await release(holder, 'k');
    await expect.poll(() => changed.mock.calls.length).toBeGreaterThan(0);
    expect(await ask()).toMatchObject({ state: 'granted' });
    await backend.close();
  });
});

describe('a release that a fail-over has taken back', () => {
  it('does not let a client that had read the free row overwrite a later holder', async () => {
    const backend = leaseRowBackend(db, SLOW);
    await claim(backend, 'k');
    await release(backend, 'k');
    const stale = await readRow(db, 'k');
    await db.query('update quorate_lock set fence = fence - 1');
    expect(await claim(leaseRowBackend(db, SLOW), 'k', 'later')).toMatchObject({ fence: stale.row?.fence });
    const round = { results: [], write: { fence: 9, state: '' }, told: [], nextExpiryMs: undefined };
    expect(await writeRow(db, 'k', stale, round)).toBe(false);
  });
});
