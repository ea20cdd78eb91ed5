import { randomId, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { decisionSchema, type Participant, sqlParticipant } from '@quorate/atomic-commit';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';

/** The addresses of a bank's two databases. */
export interface BankUrls {
  readonly postgres: string;
  readonly mysql: string;
}

/** One account in PostgreSQL, one in MariaDB, with 1000 in all. */
export interface Bank {
  readonly urls: BankUrls;
  readonly postgres: SqlDatabase;
  readonly mysql: SqlDatabase;
  /** For decisions, with connections of its own. */
  readonly ledger: SqlDatabase;
  readonly orders: Participant<SqlTransaction>;
  readonly stock: Participant<SqlTransaction>;
  balances(): Promise<readonly [number, number]>;
  /** All prepared transactions of both servers that belong to `coordinator`. */
  inDoubt(coordinator: string): Promise<readonly string[]>;
  close(): Promise<void>;
}

/** Connects to a bank that exists. */
export function openBank(urls: BankUrls): Bank {
  const pgPool = new Pool({ connectionString: urls.postgres, max: 20 });
  const ledgerPool = new Pool({ connectionString: urls.postgres, max: 5 });
  const mysqlPool = createPool({ uri: urls.mysql, connectionLimit: 20 });
  const postgres = pgDatabase(pgPool);
  const mysql = mysqlDatabase(mysqlPool);
  const orders = sqlParticipant('orders', postgres);
  const stock = sqlParticipant('stock', mysql);
  return {
    urls,
    postgres,
    mysql,
    ledger: pgDatabase(ledgerPool),
    orders,
    stock,
    async balances() {
      const select = 'select balance from account where id = 1';
      const [left, right] = await Promise.all([postgres.query(select), mysql.query(select)]);
      return [Number(left.rows[0]?.['balance']), Number(right.rows[0]?.['balance'])];
    },
    async inDoubt(coordinator) {
      const prefix = `quorate/${coordinator}/`;
      return [...(await orders.inDoubt(prefix)), ...(await stock.inDoubt(prefix))];
    },
    async close() {
      await Promise.all([pgPool.end(), ledgerPool.end(), mysqlPool.end()]);
    },
  };
}

/** Makes a new bank on the shared servers. */
export async function newBank(): Promise<Bank> {
  const [left, right] = await Promise.all([
    freshDatabase('postgres', { twoPhase: true }),
    freshDatabase('mysql'),
  ]);
  const bank = openBank({ postgres: left.url, mysql: right.url });
  await fillBank(bank);
  return {
    ...bank,
    async close() {
      await bank.close();
      await Promise.all([left.drop(), right.drop()]);
    },
  };
}

export async function fillBank({ postgres, mysql, ledger }: Bank): Promise<void> {
  await migrate(ledger, decisionSchema);
  for (const db of [postgres, mysql]) {
    await db.query('create table account (id int primary key, balance int not null)');
    await db.query('insert into account values (1, 500), (2, 0)');
  }
}

/** Moves money from PostgreSQL to MariaDB. */
export async function transfer(
  [orders, stock]: readonly [SqlTransaction, SqlTransaction],
  amount: number,
  account = 1,
): Promise<void> {
  await orders.query('update account set balance = balance - $1 where id = $2', [amount, account]);
  await stock.query('update account set balance = balance + ? where id = ?', [amount, account]);
}

/** A coordinator's name that no other test uses. */
export function uniqueName(): string {
  return `t${randomId(systemRuntime).slice(0, 12)}`;
}
