// @tier slow
import { followPostgres, type PostgresTarget } from '@quorate/replication-adapters/pg';
import type { PgChange } from '@quorate/sql/pg-changes';
import { isolated } from '@quorate/testing';
import { createPool, type Pool } from 'mysql2/promise';
import pg from 'pg';
import { expect, it } from 'vitest';

/** Keeps a table in MariaDB, as an application would: the rows and the position are written in one transaction. */
function mariadbTarget(pool: Pool): PostgresTarget {
  return {
    async hasCopy() {
      const [rows] = await pool.query('select * from follower');
      return (rows as unknown[]).length > 0;
    },
    async apply({ changes, snapshot, first, position }) {
      const client = await pool.getConnection();
      try {
        await client.beginTransaction();
        if (snapshot && first) await client.query('delete from product');
        for (const change of changes) await client.query(...statementOf(change));
        if (position !== undefined)
          await client.query('replace into follower values (1, ?)', [String(position)]);
        await client.commit();
        client.release();
      } catch (error) {
        client.destroy();
        throw error;
      }
    },
  };
}

function statementOf(change: PgChange): [string, unknown[]] {
  if (change.kind === 'insert' || change.kind === 'update')
    return ['replace into product values (?, ?)', [change.row['id'], change.row['name']]];
  if (change.kind === 'delete') return ['delete from product where id = ?', [change.old['id']]];
  throw new Error(`unexpected ${change.kind}`);
}

/** The planted fault: the server hears that changes are done before they are stored. */
function checkpointFirst(target: PostgresTarget): PostgresTarget {
  let storing: Promise<unknown> = Promise.resolve();
  return {
    hasCopy: () => target.hasCopy(),
    apply(batch) {
      if (batch.snapshot) return target.apply(batch);
      storing = storing.then(() => target.apply(batch)).catch(() => undefined);
      return Promise.resolve();
    },
  };
}

/**
 * Follows PostgreSQL into a MariaDB that is killed while others write. Returns the rows of both at the end.
 */
async function followThroughCrash(plant: (target: PostgresTarget) => PostgresTarget): Promise<unknown[]> {
  await using source = await isolated('postgres');
  await using copy = await isolated('mysql');
  // `end` does not wait for the server, whose shutdown can still reach a connection.
  const pool = new pg.Pool({ connectionString: source.url, max: 2 }).on('error', () => undefined);
  const replica = createPool({ uri: copy.url, connectionLimit: 2 });
  await pool.query(`create table product (id int primary key, name text);
    insert into product select i, 'old' from generate_series(1, 50) i;
    create publication copy for table product`);
  await replica.query('create table follower (id int primary key, position bigint unsigned)');
  await replica.query('create table product (id int primary key, name text)');

  const target = mariadbTarget(replica);
  let [streamed, refused] = [0, 0];
  const stop = new AbortController();
  const following = followPostgres({
    connect: () =>
      new pg.Client({ connectionString: source.url, replication: 'database' } as pg.ClientConfig),
    slot: 'copy',
    publication: 'copy',
    target: plant({
      ...target,
      apply: (batch) =>
        target.apply(batch).then(
          () => void (streamed += batch.snapshot ? 0 : batch.changes.length),
          (error: unknown) => {
            if (batch.changes.length > 0) refused++;
            throw error;
          },
        ),
    }),
    signal: stop.signal,
    onError: () => refused++,
  });

  let [written, writing] = [0, true];
  const writer = (async () => {
    for (; writing; written++) {
      // Every row is written once, so a later write cannot cover up a lost one.
      await pool.query(`insert into product values ($1, 'new')`, [100 + written]);
      if (written < 40) await pool.query('delete from product where id = $1', [written + 1]);
    }
  })();
  const rowsIn = async (): Promise<number> => {
    const [rows] = await replica.query('select id from product where id >= 100');
    return (rows as unknown[]).length;
  };
  await expect.poll(rowsIn).toBeGreaterThan(50);
  // The first load may have all those rows, and a load that is cut off begins anew.
  await expect.poll(() => streamed).toBeGreaterThan(0);
  await copy.kill();
  const killedAt = written;
  await expect.poll(() => written).toBeGreaterThan(killedAt + 100);
  // The follower must meet the dead server. One failure is too few: it may be that of a batch that was committed.
  await expect.poll(() => refused).toBeGreaterThan(1);
  await copy.restart();
  writing = false;
  await writer;

  // The last row arrives after all others.
  await pool.query(`insert into product values (0, 'last')`);
  const arrived = async (): Promise<number> => {
    const [rows] = await replica.query('select id from product where id = 0');
    return (rows as unknown[]).length;
  };
  await expect.poll(() => arrived().catch(() => 0)).toBe(1);
  const { rows: expected } = await pool.query('select id, name from product order by id');
  const [rows] = await replica.query('select id, name from product order by id');
  stop.abort();
  await following;
  await Promise.all([pool.end(), replica.end()]);
  return [rows, expected];
}

it('a copy in MariaDB has every change after the server was killed under load', async () => {
  const [rows, expected] = await followThroughCrash((target) => target);
  expect(rows).toEqual(expected);
});

it('the same comparison finds a checkpoint that is written ahead of the data', async () => {
  const [rows, expected] = await followThroughCrash(checkpointFirst);
  expect((rows as unknown[]).length).toBeLessThan((expected as unknown[]).length);
});
