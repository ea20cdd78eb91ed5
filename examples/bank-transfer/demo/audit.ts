// Checks the books once the killed workers have no connection left.
import { sleep, systemRuntime } from '@quorate/runtime';
import { withLogin } from '@quorate/testing';
import { type Bank, type BankUrls, moneyIn, TOTAL } from '../src/bank.ts';

/** Creates a user for the workers, so that their connections can be told from others. Returns its addresses. */
export async function createWorkerUser({ postgres, mysql }: Bank, urls: BankUrls): Promise<BankUrls> {
  await postgres.query(`create user worker superuser password 'worker'`);
  await mysql.query(`create user worker identified by 'worker'`);
  await mysql.query(`grant all on *.* to worker`);
  const asWorker = (url: string): string => withLogin(url, 'worker', 'worker');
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
