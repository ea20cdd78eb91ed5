/**
 * Locks in SQL beside the plain statements behind them.
 *
 * - acquire and release, one after the other and with 64 keys at once, beside plain lock and unlock statements, sent one
 *   by one on one connection and over a pool of ten, and beside the npm package advisory-lock
 * - read, change and write one of many rows, or one hot row, with 16 at once: compare-and-set, row locks, and the one that
 *   turns to the other
 *
 * Private servers that wait for the disk, all contenders in each round. `--quick` for a look. The locks of PostgreSQL are
 * measured with `--postgres-locks`, and all else without it.
 */
import { migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { lockSchema } from '@quorate/distributed-lock/postgres';
import { type Instance, isolated } from '@quorate/testing';
import { endProcesses, separateCpus } from '@quorate/testing/bench';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { rates, showRates, showSequential, startContenders } from './contenders.js';
import { type Comparisons, onMysql, onPostgres, ROWS } from './sql/comparisons.js';

const quick = process.argv.includes('--quick');
const onlyLocks = process.argv.includes('--postgres-locks');
const CHANGERS = 16;

async function prepare(db: SqlDatabase): Promise<void> {
  await migrate(db, lockSchema);
  await db.query('create table account (id int primary key, cents int not null, version int not null)');
  for (let id = 0; id < ROWS; id++) await db.query(`insert into account values (${String(id)}, 0, 1)`);
}

/** Lets the contenders of a comparison work, with this many concurrent workers. */
async function compare(
  { url }: Instance,
  dialect: 'postgres' | 'mysql',
  comparisons: Comparisons,
  what: string,
  widths: readonly number[],
): Promise<void> {
  const contenders = await startContenders(
    new URL('sql/contender.ts', import.meta.url),
    Object.keys(comparisons[what] ?? {}),
    { dialect, url, what },
    place,
  );
  // The first few thousand locks of a process take three times the CPU, until their code is compiled.
  await rates(contenders, { width: widths[0] ?? 1, forMs: 2_500 }, 0);
  for (const width of widths) {
    if (width === 1) {
      await showSequential(`${dialect}: ${what}`, contenders, place, 100, quick ? 3 : 25);
      continue;
    }
    const found = await rates(contenders, { width, forMs: 400 }, quick ? 3 : 9);
    showRates(`${dialect}: ${what}, ${String(width)} at once`, contenders, found);
  }
  await endProcesses();
}

async function compareRows(
  server: Instance,
  dialect: 'postgres' | 'mysql',
  comparisons: Comparisons,
): Promise<void> {
  for (const what of ['spread rows', 'one hot row'])
    await compare(server, dialect, comparisons, what, [CHANGERS]);
}

const place = separateCpus();
const postgres = await isolated('postgres', { settings: { fsync: 'on' } });
const pool = new Pool({ connectionString: postgres.url });
await prepare(pgDatabase(pool));
await pool.end();
if (onlyLocks) await compare(postgres, 'postgres', onPostgres(postgres.url), 'locks', [1, 64]);
else await compareRows(postgres, 'postgres', onPostgres(postgres.url));
await postgres.stop();
if (!onlyLocks) {
  const mysql = await isolated('mysql', { settings: { 'innodb-flush-log-at-trx-commit': '1' } });
  const myPool = createPool({ uri: mysql.url });
  await prepare(mysqlDatabase(myPool));
  await myPool.end();
  await compare(mysql, 'mysql', onMysql(mysql.url), 'locks', [1, 64]);
  await compareRows(mysql, 'mysql', onMysql(mysql.url));
  await mysql.stop();
}
