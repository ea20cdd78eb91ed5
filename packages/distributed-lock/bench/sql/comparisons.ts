import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import * as mysql from '@quorate/distributed-lock/mysql';
import { updateWithVersion } from '@quorate/distributed-lock/optimistic';
import * as postgres from '@quorate/distributed-lock/postgres';
import { systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { createPool } from 'mysql2/promise';
import { Client, Pool } from 'pg';
import { advisoryLock } from '../peers.js';
import type { Work } from '../serve.js';

const AT_ONCE = 64;
/** The number of rows to change. */
export const ROWS = 1_000;
const HOT_ROW = 7;

/** Each contender makes its own, and they share a server. */
const keys = Array.from({ length: AT_ONCE }, (_, worker) => `bench/${String(process.pid)}/${String(worker)}`);
const keyOf = (worker: number): string => keys[worker] ?? '';

function locking(backend: LockBackend): Work {
  const locks = createLocks(backend);
  return async (worker) => (await locks.acquire(keyOf(worker))).release();
}

async function advisory(url: string): Promise<Work> {
  const client = new Client({ connectionString: url });
  await client.connect();
  const ids = keys.map(postgres.advisoryId);
  return async (worker) => {
    await client.query('select pg_advisory_lock($1)', [ids[worker]]);
    await client.query('select pg_advisory_unlock($1)', [ids[worker]]);
  };
}

function pooledAdvisory(url: string): Work {
  const pool = new Pool({ connectionString: url, max: 10 });
  const ids = keys.map(postgres.advisoryId);
  return async (worker) => {
    const client = await pool.connect();
    await client.query('select pg_advisory_lock($1)', [ids[worker]]);
    await client.query('select pg_advisory_unlock($1)', [ids[worker]]);
    client.release();
  };
}

async function named(url: string): Promise<Work> {
  const connection = await createPool({ uri: url }).getConnection();
  return async (worker) => {
    await connection.query(`select get_lock('raw/${String(worker)}', 10)`);
    await connection.query(`select release_lock('raw/${String(worker)}')`);
  };
}

function pooledNamed(url: string): Work {
  const pool = createPool({ uri: url, connectionLimit: 10 });
  return async (worker) => {
    const connection = await pool.getConnection();
    await connection.query(`select get_lock('raw/${String(worker)}', 10)`);
    await connection.query(`select release_lock('raw/${String(worker)}')`);
    connection.release();
  };
}

function advisoryLockOfNpm(url: string): Work {
  const createMutex = advisoryLock(url);
  const mutexes = keys.map((key) => createMutex(key));
  return async (worker) => {
    const unlock = await mutexes[worker]?.lock();
    await unlock?.();
  };
}

const spread = (): number => Math.floor(systemRuntime.random() * ROWS);
const hot = (): number => HOT_ROW;

/** Reads, changes and writes a row that it has locked. */
function locked(db: SqlDatabase, row: () => number): Work {
  const place = db.dialect === 'postgres' ? '$1' : '?';
  const { withRowLock } = db.dialect === 'postgres' ? postgres : mysql;
  return () =>
    db.transaction(async (tx) => {
      const id = row();
      await withRowLock(tx, 'account', { id }, {}, () =>
        tx.query(`update account set cents = cents + 1, version = version + 1 where id = ${place}`, [id]),
      );
    });
}

function versioned(db: SqlDatabase, row: () => number, options: { pessimisticAfter?: number } = {}): Work {
  return () =>
    updateWithVersion<{ cents: number }>(db, 'account', row(), ({ cents }) => ({ cents: cents + 1 }), {
      retries: 10_000,
      ...options,
    });
}

const NEVER = { pessimisticAfter: Number.POSITIVE_INFINITY };

const rows = (db: SqlDatabase): Record<string, Record<string, () => Work>> => ({
  'spread rows': {
    'row locks': () => locked(db, spread),
    optimistic: () => versioned(db, spread, NEVER),
    adaptive: () => versioned(db, spread),
  },
  'one hot row': {
    'row locks': () => locked(db, hot),
    optimistic: () => versioned(db, hot, NEVER),
    adaptive: () => versioned(db, hot),
  },
});

/** The comparisons on a server: for each task the ways to do it. The first way is the baseline for the others. */
export type Comparisons = Readonly<Record<string, Readonly<Record<string, () => Work | Promise<Work>>>>>;

/** On PostgreSQL. */
export function onPostgres(url: string): Comparisons {
  const db = pgDatabase(new Pool({ connectionString: url, max: 20 }));
  return {
    locks: {
      'raw, one connection': () => advisory(url),
      'raw, ten connections': () => pooledAdvisory(url),
      'session locks': () => locking(postgres.sessionLockBackend(db)),
      'locks of a transaction': () => (worker) =>
        db.transaction((tx) => postgres.transactionLock(tx, keyOf(worker))),
      'lease rows': () => locking(postgres.leaseRowBackend(db)),
      'advisory-lock of npm': () => advisoryLockOfNpm(url),
    },
    ...rows(db),
  };
}

/** On MySQL and MariaDB. */
export function onMysql(url: string): Comparisons {
  const db = mysqlDatabase(createPool({ uri: url, connectionLimit: 20 }));
  return {
    locks: {
      'raw, one connection': () => named(url),
      'raw, ten connections': () => pooledNamed(url),
      'named locks': () => locking(mysql.namedLockBackend(db)),
      'lease rows': () => locking(mysql.leaseRowBackend(db)),
    },
    ...rows(db),
  };
}
