import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlConnection, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';

/** The addresses of the two databases. */
export interface BankUrls {
  readonly postgres: string;
  readonly mysql: string;
}

/** A bank with one account in PostgreSQL and one in MariaDB. */
export interface Bank {
  readonly postgres: SqlDatabase;
  readonly mysql: SqlDatabase;
  /** PostgreSQL again, with connections that no transfer waits for. */
  readonly ledger: SqlDatabase;
  close(): Promise<void>;
}

/** The money in both accounts together, in every state that is at rest. */
export const TOTAL = 2000;

/** Money that is reserved for a transfer is in `held`; a transfer that took effect has a row in both databases. */
const TABLES = [
  'create table account (id int primary key, balance int not null, held int not null)',
  'create table transfer (id varchar(64) primary key, amount int not null)',
  `insert into account values (1, ${String(TOTAL / 2)}, 0)`,
];

export function openBank(urls: BankUrls): Bank {
  // The servers end their connections when the demo stops them.
  const ignore = (): void => undefined;
  const pool = new Pool({ connectionString: urls.postgres, max: 12 }).on('error', ignore);
  const ledgerPool = new Pool({ connectionString: urls.postgres, max: 6 }).on('error', ignore);
  const mysqlPool = createPool({ uri: urls.mysql, connectionLimit: 12 });
  return {
    postgres: pgDatabase(pool),
    mysql: mysqlDatabase(mysqlPool),
    ledger: pgDatabase(ledgerPool),
    async close() {
      await Promise.all([pool.end(), ledgerPool.end(), mysqlPool.end()]);
    },
  };
}

export async function createBank({ postgres, mysql }: Bank): Promise<void> {
  for (const db of [postgres, mysql]) {
    await migrate(db, {
      name: 'bank',
      migrations: [{ id: 1, name: 'tables', sql: { postgres: TABLES, mysql: TABLES } }],
    });
  }
}

/** Creates a user for the workers, so that their connections can be told from others. Returns its addresses. */
export async function createWorkerUser({ postgres, mysql }: Bank, urls: BankUrls): Promise<BankUrls> {
  await postgres.query(`create user worker superuser password 'worker'`);
  await mysql.query(`create user worker identified by 'worker'`);
  await mysql.query(`grant all on *.* to worker`);
  const asWorker = (url: string): string =>
    Object.assign(new URL(url), { username: 'worker', password: 'worker' }).href;
  return { postgres: asWorker(urls.postgres), mysql: asWorker(urls.mysql) };
}

/** Waits until both servers have closed the connections of the workers. Until then, a dead worker's commit may still succeed. */
export async function workersDisconnected({ ledger, mysql }: Bank): Promise<void> {
  for (const [db, connections] of [
    [ledger, `select 1 from pg_stat_activity where usename = 'worker'`],
    [mysql, `select 1 from information_schema.processlist where user = 'worker'`],
  ] as const) {
    while ((await db.query(connections)).rows.length > 0) await sleep(systemRuntime, 10);
  }
}

/** All money of one database, reserved or not. `lock` waits for transfers that are on their way there. */
export async function moneyIn(db: SqlConnection, lock = ''): Promise<number> {
  const { rows } = await db.query(`select balance + held as money from account where id = 1 ${lock}`);
  return Number(rows[0]?.['money']);
}

/** The state of the books. */
export interface Audit {
  readonly money: number;
  readonly transfers: number;
  /** Everything that is wrong, in words. */
  readonly faults: string[];
}

/** Checks the books by SQL, when no transfer is on its way. */
export async function audit({ postgres, mysql }: Bank): Promise<Audit> {
  const faults: string[] = [];
  const money = (await moneyIn(postgres)) + (await moneyIn(mysql));
  if (money !== TOTAL) faults.push(`there are ${String(money)} instead of ${String(TOTAL)}`);
  const lists = await Promise.all(
    [postgres, mysql].map(async (db) => {
      const { rows: accounts } = await db.query('select held from account where held <> 0');
      if (accounts.length > 0) faults.push(`money is still held in ${db.dialect}`);
      const { rows } = await db.query('select id from transfer');
      return new Set(rows.map(({ id }) => String(id)));
    }),
  );
  const [left = new Set(), right = new Set()] = lists;
  const halves =
    [...left].filter((id) => !right.has(id)).length + [...right].filter((id) => !left.has(id)).length;
  if (halves > 0) faults.push(`${String(halves)} transfers took effect in one database only`);
  const { rows: prepared } = await postgres.query('select gid from pg_prepared_xacts');
  const { rows: branches } = await mysql.query('xa recover');
  if (prepared.length + branches.length > 0)
    faults.push(`${String(prepared.length + branches.length)} transactions are still in doubt`);
  return { money, transfers: left.size, faults };
}
