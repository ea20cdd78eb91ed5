// The program of a replica on PostgreSQL or MySQL.
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { barrier } from 'quorate';
import type { Transaction } from './books.js';
import { runReplica } from './replica.js';

async function run(tx: Transaction, text: string, ...values: unknown[]): Promise<void> {
  let position = 0;
  await tx.query(tx.dialect === 'postgres' ? text.replaceAll('?', () => `$${++position}`) : text, values);
}

await runReplica(({ database, url }) => {
  const pool =
    database === 'postgres'
      ? new pg.Pool({ connectionString: url, connectionTimeoutMillis: 20_000 })
      : createPool(url);
  return {
    db: pool,
    insert(tx, table, row) {
      const names = Object.keys(row);
      return run(
        tx,
        `insert into ${table} (${names.join()}) values (${names.map(() => '?').join()})`,
        ...Object.values(row),
      );
    },
    async noteSent(tx, id, topic, account) {
      await run(tx, 'update counter set seq = seq + 1 where id = ?', account);
      await run(tx, 'insert into sent select ?, ?, id, seq from counter where id = ?', id, topic, account);
    },
    addToBalance: (tx, account, amount) =>
      run(tx, 'update account set balance = balance + ? where id = ?', amount, account),
    barrier: (tx, call, work) => barrier(tx, call, work),
    close: () => pool.end(),
  };
});
